// Calls the member's JSON gateway. Keys and values are byte strings: each character stands for one byte. Numbers of
// 64 bits arrive as strings, and fields with their zero value are missing.

const TIMEOUT_MS = 15000;
const PERMISSION_DENIED = 7;
const UNAUTHENTICATED = 16;

export class ApiError extends Error {
  constructor({code, message}) {
    super(message.replace(/^.*etcdserver: /, ''));
    this.code = code;
    this.denied = code === PERMISSION_DENIED || /permission denied/.test(message);
    this.compacted = /has been compacted/.test(message);
    this.needsLogin =
      code === UNAUTHENTICATED || /user name is empty|invalid auth token|revision of auth store is old/.test(message);
  }
}

// The token lasts as long as the browser's tab. The password isn't kept.
export const userName = () => localSession.user || sessionStorage.getItem('user');
export const logOut = () => sessionStorage.clear();

export async function logIn(name, password) {
  logOut();
  const {token} = await call('auth/authenticate', {name, password});
  sessionStorage.setItem('token', token);
  sessionStorage.setItem('user', name);
}

async function post(method, request, signal) {
  const token = sessionStorage.getItem('token');
  const headers = token ? {Authorization: token} : {};
  const response = await fetch(`../v3/${method}`, {method: 'POST', headers, body: JSON.stringify(request), signal});
  if (response.ok) return response;
  const text = await response.text();
  const status = text.startsWith('{') ? JSON.parse(text) : {message: text.trim() || `HTTP status ${response.status}`};
  throw new ApiError(status.error?.message ? status.error : status);
}

export async function call(method, request = {}, timeoutMs = TIMEOUT_MS) {
  return (await post(method, request, AbortSignal.timeout(timeoutMs))).json();
}

// Returns null if the user has no permission.
export async function callIfPermitted(method, request) {
  try {
    return await call(method, request);
  } catch (error) {
    if (error.denied) return null;
    throw error;
  }
}

// Yields the messages of a stream until it ends or `signal` aborts it.
export async function* stream(method, request, signal) {
  const reader = (await post(method, request, signal)).body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
      const lines = piece.value.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines) {
        const {result, error} = JSON.parse(line);
        if (error) throw new ApiError(error);
        yield result;
      }
    }
  } finally {
    reader.cancel().catch(() => {}); // fails if the connection is gone already
  }
}

// Set if `holdfastctl console` serves the page. holdfastctl logs in by itself, and can run the doctor.
export const localSession = /^\/[\da-f]{32}\//.test(location.pathname) && (await call('holdfast/session'));

// Returns the first key after all keys with the prefix. "\0" means that there is none.
export function prefixEnd(prefix) {
  let length = prefix.length;
  while (prefix[length - 1] === '\xff') length--;
  const head = prefix.slice(0, length);
  return head ? head.slice(0, -1) + String.fromCharCode(head.charCodeAt(head.length - 1) + 1) : '\0';
}

export const keyRange = (from, to) => ({key: btoa(from || '\0'), range_end: btoa(to)});

// Returns the bytes as text, or null if they aren't printable UTF-8.
export function asText(bytes) {
  if (/[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes)) return null;
  try {
    return new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(
      Uint8Array.from(bytes, c => c.charCodeAt(0)),
    );
  } catch {
    return null;
  }
}

// Makes any key readable, with escapes as in Go. unescapeKey() reverses it, also for the server's names of prefixes.
export function escapeKey(bytes) {
  const hex = c => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`;
  const escaped = bytes.replaceAll('\\', '\\\\').replace(/[\0-\x1f\x7f]/g, hex);
  return asText(escaped) ?? escaped.replace(/[\x80-\xff]/g, hex);
}

export function unescapeKey(text) {
  const utf8 = part => Array.from(new TextEncoder().encode(part), byte => String.fromCharCode(byte)).join('');
  const letters = {a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v', '"': '"', '\\': '\\'};
  return utf8(text).replace(/\\(x[\da-fA-F]{2}|u[\da-f]{4}|U00(?:0[\da-f]|10)[\da-f]{4}|[abfnrtv"\\])/g, (_, code) => {
    if (code in letters) return letters[code];
    const character = String.fromCodePoint(parseInt(code.slice(1), 16));
    return code[0] === 'x' ? character : utf8(character);
  });
}
