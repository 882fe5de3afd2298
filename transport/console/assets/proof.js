// Checks the events on the page, in the browser: that each says what its bytes say, that the bytes are in the tree (RFC 9162 §2.1), and that a node has signed
// the tree (C2SP signed-note). It remembers the checkpoint, and on the next visit checks that the log continues it.
import { bytes, load } from "./console.js";

const sha256 = async (...parts) => new Uint8Array(await crypto.subtle.digest("SHA-256", new Uint8Array(parts.flatMap((p) => [...p]))));
const parent = (left, right) => sha256([1], left, right);
const same = (a, b) => String(a) === String(b);
const hashes = (base64) => { const all = bytes(base64); return Array.from({ length: all.length / 32 }, (_, i) => all.slice(32 * i, 32 * i + 32)); };
const must = (holds, why) => { if (!holds) throw new Error(why); };

// climb goes from a node of the tree to its root. old is the root of the tree that ends with that node.
async function climb(hash, at, last, path) {
  let old = hash;
  for (const sibling of path) {
    if (last === 0n) return {};
    if (at & 1n || at === last) {
      [hash, old] = [await parent(sibling, hash), await parent(sibling, old)];
      while (at && !(at & 1n)) [at, last] = [at >> 1n, last >> 1n];
    } else {
      hash = await parent(hash, sibling);
    }
    [at, last] = [at >> 1n, last >> 1n];
  }
  return last === 0n ? { root: hash, old } : {};
}

async function continues(earlier, head, path) {
  if (earlier.size >= head.size) return earlier.size === head.size && same(earlier.root, head.root);
  if (!(earlier.size & (earlier.size - 1n))) path.unshift(earlier.root);
  let [at, last] = [earlier.size - 1n, head.size - 1n];
  while (at & 1n) [at, last] = [at >> 1n, last >> 1n];
  const { root, old } = path.length ? await climb(path[0], at, last, path.slice(1)) : {};
  return same(root, head.root) && same(old, earlier.root);
}

// signed returns the text of a note that the key has signed. WebCrypto wants r and s side by side, and the note has them in DER.
async function signed(note, signer) {
  const [, name, spki] = signer.match(/^([^+]+)\+\w+\+(.+)$/) ?? [];
  const [text, lines] = note.split("\n\n");
  const line = lines?.split("\n").find((l) => l.startsWith(`— ${name} `));
  must(line, "no known key has signed");
  const der = bytes(line.split(" ")[2]).slice(4), raw = new Uint8Array(64);
  for (let at = 2, end = 32; end <= 64; at += 2 + der[at + 1], end += 32) {
    const number = der.slice(at + 2, at + 2 + der[at + 1]).slice(-32);
    raw.set(number, end - number.length);
  }
  const key = await crypto.subtle.importKey("spki", bytes(spki).slice(1), { name: "ECDSA", namedCurve: "P-256" }, false, ["verify"]);
  must(await crypto.subtle.verify({ name: "ECDSA", hash: "SHA-256" }, key, raw, new TextEncoder().encode(`${text}\n`)), "the signature is wrong");
  return text;
}

function checkpoint(text) {
  const [origin, size, root] = text.split("\n");
  return { origin, size: BigInt(size), root: bytes(root), base64: root };
}

// decode reads an event as fsm.Event.Encode writes it, into what the page shows.
function decode(data) {
  const view = new DataView(data.buffer);
  let at = 25;
  const number = () => view.getUint32((at += 4) - 4);
  const text = () => { const n = number(); return new TextDecoder().decode(data.slice(at, at += n)); };
  const time = `${new Date(Number(view.getBigInt64(17))).toISOString().slice(0, 19).replace("T", " ")} UTC`;
  const [actor, action, subject, , version, from, to, reason, , detail] = [text(), text(), text(), text(), number(), text(), text(), text(), text(), text()];
  return { leaf: String(view.getBigUint64(1)), time, actor: actor.replace(/^spiffe:\/\/[^/]*\//, ""), action, subject, version: String(version || ""), from, to, reason, detail };
}

async function check(page) {
  const { note, signer, key, count, floor } = page.dataset, asked = new URLSearchParams(location.search);
  const head = checkpoint(await signed(note, signer)), events = [];
  must(head.origin.endsWith("/lifecycle-log"), "what was signed is no checkpoint");
  for (const item of page.querySelectorAll(".events > li")) {
    const data = bytes(item.dataset.bytes), event = decode(data), leaf = BigInt(event.leaf);
    for (const [name, value] of Object.entries(event)) {
      must((item.querySelector(`[data-field=${name}]`)?.textContent ?? "") === value, `the page shows another ${name} than event ${leaf} has`);
    }
    const { root } = await climb(await sha256([0], data), leaf, head.size - 1n, hashes(item.dataset.path));
    must(leaf < head.size && same(root, head.root), `event ${leaf} is not in the tree that was signed`);
    events.push(event);
  }
  const given = (name) => asked.get(name)?.trim();
  if (key) {
    const leaves = new Set(events.filter((e) => e.subject === `key/${key}`).map((e) => e.leaf));
    const want = [head.origin.replace(/lifecycle-log$/, "key-events"), key, leaves.size, head.size, head.base64, ...(floor === "0" ? [] : [`from leaf ${floor}`])];
    must(leaves.size === events.length && await signed(count, signer) === want.join("\n"), "the key has other events than these");
  } else if (["all", "before"].some(given) && !["subject", "actor", "about", "action", "since", "until"].some(given)) { // the last ones, without a gap
    const end = Math.min(Number(asked.get("before")) || Infinity, Number(head.size));
    must(events.length === Math.max(0, Math.min(50, end - floor)) && events.every((e, i) => e.leaf === String(end - 1 - i)), "events are missing among these");
  }
  return { head, said: `Your browser has checked these ${events.length} events against the signed checkpoint${key ? ", and that none is left out" : ""}.` };
}

// compare takes the same page again, with the way to it from the checkpoint that this browser saw last.
async function compare(page, { head, said }) {
  const kept = localStorage.getItem(head.origin), address = new URL(location);
  if (page.dataset.key || page.dataset.local || address.searchParams.has("earlier")) return said; // a person's own program keeps it in a file
  if (!kept) {
    localStorage.setItem(head.origin, page.dataset.note);
    return `${said} It remembers the checkpoint for your next visit.`;
  }
  address.searchParams.set("earlier", kept);
  const fresh = (await load(address))?.getElementById("proven");
  must(fresh, "the node gave no proof that the log continues your last visit; load the page again");
  page.replaceWith(fresh);
  ({ head, said } = await check(fresh));
  const earlier = checkpoint(kept);
  if (!await continues(earlier, head, hashes(fresh.dataset.consistency))) {
    const why = earlier.size < BigInt(fresh.dataset.floor) && earlier.size < head.size
      ? `the node says that it no longer has the log as far back as the ${earlier.size} events of your last visit. An archive can tell whether that is true`
      : `the log does not continue the ${earlier.size} events of your last visit. It was restored from a backup, or rewritten`;
    throw Object.assign(new Error(why), { kept, origin: earlier.origin });
  }
  localStorage.setItem(earlier.origin, fresh.dataset.note);
  return `${said} The log continues the ${earlier.size} events of your last visit.`;
}

const page = document.getElementById("proven"), verdict = document.getElementById("checked");
const element = (name, properties) => Object.assign(document.createElement(name), properties);
try {
  verdict.append(element("p", { className: "note good", textContent: await compare(page, await check(page)) }));
} catch (error) {
  verdict.append(element("p", { className: "note bad", textContent: `Your browser finds that this does not verify: ${error.message}.` }));
  if (error.kept) {
    const onclick = () => { localStorage.removeItem(error.origin); location.reload(); };
    verdict.append(element("pre", { textContent: error.kept }), element("button", { className: "danger", textContent: "Forget this checkpoint: I know the reason", onclick }));
  }
}
