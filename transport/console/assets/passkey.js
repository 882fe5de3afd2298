// Creates a passkey, and has it sign a verdict. The answers are encoded here, because older browsers lack PublicKeyCredential.toJSON.
import { bytes } from "./console.js";

const base64 = (buffer) => btoa(String.fromCharCode(...new Uint8Array(buffer)));
const base64url = (buffer) => base64(buffer).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

async function create({ party, challenge, who }) {
  const { id, rawId, type, response } = await navigator.credentials.create({ publicKey: {
    rp: { id: party, name: "Conclave" },
    user: { id: crypto.getRandomValues(new Uint8Array(16)), name: who, displayName: `${who} (approvals)` },
    challenge: bytes(challenge),
    pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })), // ES256, EdDSA, RS256
    authenticatorSelection: { residentKey: "preferred", userVerification: "required" },
  } });
  const encoded = { clientDataJSON: base64url(response.clientDataJSON), attestationObject: base64url(response.attestationObject) };
  return { answer: JSON.stringify({ id, rawId: base64url(rawId), type, response: encoded }) };
}

async function get({ party, credentials }, button) {
  const { rawId, response } = await navigator.credentials.get({ publicKey: {
    rpId: party,
    challenge: bytes(button.dataset.challenge),
    allowCredentials: credentials.split(" ").map((id) => ({ type: "public-key", id: bytes(id) })),
    userVerification: "required",
  } });
  return {
    verdict: button.value, credential: base64(rawId), signature: base64(response.signature),
    authenticator: base64(response.authenticatorData), client: base64(response.clientDataJSON),
  };
}

const element = (name, properties) => Object.assign(document.createElement(name), properties);

// A live update may replace the form at any time. So the listener is the document's, and the answer is sent in a form of its own.
document.addEventListener("submit", async (event) => {
  const form = event.target, ask = { create, get }[form.dataset.passkey];
  if (!ask) return;
  event.preventDefault();
  document.getElementById("passkey-problem")?.remove();
  const typed = Object.fromEntries(new FormData(form)), place = form.closest("[data-live]") ?? form;
  try {
    const answer = element("form", { method: "post", action: form.action, hidden: true });
    for (const [name, value] of Object.entries({ ...typed, ...await ask(form.dataset, event.submitter) })) {
      answer.append(element("input", { type: "hidden", name, value }));
    }
    document.body.appendChild(answer).submit();
  } catch (error) {
    const textContent = `Your device gave no answer, and nothing was signed: ${error.message}`;
    place.after(element("p", { id: "passkey-problem", className: "note bad", role: "alert", textContent }));
  }
});
