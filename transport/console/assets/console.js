// What a page cannot do without script: keep itself up to date, search while somebody types, and ask a security key.
// No token comes here: the session is a cookie that scripts cannot read.

export const bytes = (base64) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

// load fetches a page as a document; null if there is no good answer. The browser parses it, so no text becomes markup here.
export const load = (address) => new Promise((resolve) => {
  const request = new XMLHttpRequest();
  request.open("GET", address);
  request.responseType = "document";
  request.timeout = 15000;
  request.onloadend = () => resolve(request.status === 200 ? request.response : null);
  request.send();
});

// identity finds a control again after an update, so that the keyboard keeps its place.
const identity = (control) => [control.tagName, control.closest("[id]").id, control.href, control.value].join(" ");

// patch replaces only the nodes that differ, so that a changing time or latency leaves the controls around it in place.
function patch(old, next) {
  const children = [...next.childNodes];
  if (children.length !== old.childNodes.length) return old.replaceChildren(...children);
  [...old.childNodes].forEach((child, i) => {
    if (child.cloneNode().isEqualNode(children[i].cloneNode())) patch(child, children[i]);
    else child.replaceWith(children[i]);
  });
}

// update takes over the live parts that have changed, and reports whether the page had them: a login page has not.
// What the viewer has unfolded stays so.
function update(fresh) {
  const parts = [...document.querySelectorAll("[data-live]")];
  if (!parts.every((part) => fresh?.getElementById(part.id))) return false;
  for (const part of parts) {
    const next = fresh.getElementById(part.id);
    for (const open of part.querySelectorAll("details[id][open]")) fresh.getElementById(open.id)?.setAttribute("open", "");
    if (next.innerHTML === part.innerHTML) continue;
    const focused = part.contains(document.activeElement) && identity(document.activeElement);
    patch(part, next);
    if (part.contains(document.activeElement)) continue;
    [...part.querySelectorAll("a, summary, button")].find((control) => identity(control) === focused)?.focus({ preventScroll: true });
  }
  return true;
}

const pause = document.getElementById("pause");
if (pause) {
  const stale = document.getElementById("stale"), every = 1000 * (2 + Number(pause.dataset.slower));
  let paused = false, seen = new Date();
  const tell = (why) => {
    const text = why && `${why} This is how it was at ${seen.toISOString().slice(11, 19)} UTC.`;
    if (stale.textContent !== text) stale.textContent = text;
  };
  pause.hidden = false;
  pause.onclick = () => {
    paused = !paused;
    pause.textContent = paused ? "Resume updates" : "Pause updates";
    tell(paused ? "Updates are paused." : "");
  };
  setTimeout(async function again() {
    if (!paused && !document.hidden && getSelection().isCollapsed) { // somebody may be copying a command
      const fresh = await load(location.href);
      if (!paused && update(fresh)) {
        seen = new Date();
        tell("");
      } else if (!paused) {
        tell("The node does not answer, or your session has ended: load the page again.");
      }
    }
    setTimeout(again, every);
  }, every);
}

const search = document.getElementById("search");
if (search) {
  let busy = false;
  const wanted = () => `${search.action}?${new URLSearchParams(new FormData(search))}`;
  search.oninput = async () => { // one search at a time, and then the latest
    if (busy) return;
    busy = true;
    for (let asked; asked !== wanted();) {
      asked = wanted();
      if (update(await load(asked))) {
        history.replaceState(null, "", asked);
      } else {
        document.getElementById("found").replaceChildren();
        document.getElementById("count").textContent = "The search has failed. Press Find to see why.";
      }
    }
    busy = false;
  };
}

for (const form of document.querySelectorAll("[data-webauthn]")) {
  const { webauthn, challenge, domain, keys, who } = form.dataset;
  const status = form.querySelector("[role=status]");
  const known = keys.split(" ").filter(Boolean).map((id) => ({ type: "public-key", id: bytes(id) }));
  const publicKey = webauthn === "get" ? { rpId: domain, allowCredentials: known, userVerification: "discouraged" } : {
    rp: { id: domain, name: "Conclave" },
    user: { id: crypto.getRandomValues(new Uint8Array(16)), name: who, displayName: who },
    pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })), // ES256, EdDSA, RS256
    authenticatorSelection: { residentKey: "discouraged", userVerification: "discouraged" },
    excludeCredentials: known,
  };
  form.querySelector("button").disabled = false;
  status.textContent = "";
  form.onsubmit = async (event) => {
    event.preventDefault();
    try {
      status.textContent = "Touch your security key.";
      form.elements.answer.value = JSON.stringify(await navigator.credentials[webauthn]({ publicKey: { ...publicKey, challenge: bytes(challenge) } }));
      form.submit();
    } catch (error) {
      status.textContent = `The security key gave no answer: ${error.message}`;
    }
  };
}
