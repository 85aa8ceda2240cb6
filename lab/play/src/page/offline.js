// The static page has no server: a WebAssembly module answers the game's requests (see wasm.rs).
"use strict";
{
  const bytes = Uint8Array.from(atob(document.getElementById("module").textContent), (letter) => letter.charCodeAt(0));
  const compiled = WebAssembly.compile(bytes);

  globalThis.fetch = async (path, { body = "" } = {}) => {
    // Each request gets a new instance, so a panic affects only its own.
    const { exports } = await WebAssembly.instantiate(await compiled);
    const request = new TextEncoder().encode(`${path}\n${body}`);
    const start = exports.resize_buffer(request.length);
    new Uint8Array(exports.memory.buffer, start, request.length).set(request);
    try {
      const status = exports.answer_request();
      const length = exports.buffer_length();
      const response = exports.resize_buffer(length);
      return new Response(new Uint8Array(exports.memory.buffer, response, length), { status });
    } catch (error) {
      return new Response(`The protocol failed (${error.message}). Please report the script.`, { status: 500 });
    }
  };

  // A release offers this page alone, under another name. It then has no tour beside it.
  if (/\/play(\.html)?$/.test(location.pathname)) {
    const link = Object.assign(document.createElement("a"), { href: "index.html", textContent: "Tour" });
    link.style.color = "inherit";
    document.getElementById("about").before(link);
  }
}
