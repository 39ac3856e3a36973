// Shows the versions of a value, and compares them. The member decodes them, as `holdfastctl get --decode` does.
import {asText, call, escapeKey} from './api.js';
import {badge, count, fill, h, leaseLink, size} from './ui.js';

const SUMMARY_CHARACTERS = 120;
const CONTEXT_LINES = 3;
const DIFF_CELLS_MAX = 4e6;

// Returns one line for the list of events, which come too fast for a call each.
export function valueSummary(key, value) {
  if (!value) return '';
  if (/(^|\/)secrets\//.test(key) || /"kind"\s*:\s*"Secret"/.test(value)) return `a secret, ${size(value.length)}`;
  const [, kind] = value.match(/^k8s\0\n.\n.[\w./-]+\x12.(\w+)/s) ?? [];
  if (/^(k8s[\0:]|\xd9\xd9\xf7)/.test(value)) return `${kind ?? 'a Kubernetes object'}, ${size(value.length)}`;
  const text = asText(value) ?? escapeKey(value.slice(0, SUMMARY_CHARACTERS + 1));
  return text.length > SUMMARY_CHARACTERS ? `${text.slice(0, SUMMARY_CHARACTERS)}…` : text;
}

// Returns [sign, line] for all lines of both, by their longest common subsequence. Very large changes aren't aligned.
function diffLines(before, after) {
  let [head, tail] = [0, 0];
  const shorter = Math.min(before.length, after.length);
  while (head < shorter && before[head] === after[head]) ++head;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) ++tail;
  const [a, b] = [before, after].map(lines => lines.slice(head, lines.length - tail));
  const aligns = a.length * b.length <= DIFF_CELLS_MAX;
  const common = Array.from({length: aligns ? a.length + 1 : 0}, () => new Uint16Array(b.length + 1));
  for (let i = common.length - 2; i >= 0; --i)
    for (let j = b.length - 1; j >= 0; --j)
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  const lines = before.slice(0, head).map(line => [' ', line]);
  for (let [i, j] = [0, 0]; i < a.length || j < b.length; ) {
    const removes = j === b.length || (i < a.length && (!aligns || common[i + 1][j] >= common[i][j + 1]));
    const sign = a[i] === b[j] ? ' ' : removes ? '-' : '+';
    lines.push([sign, sign === '+' ? b[j] : a[i]]);
    if (sign !== '+') ++i;
    if (sign !== '-') ++j;
  }
  return lines.concat(before.slice(before.length - tail).map(line => [' ', line]));
}

function diffElements(before, after) {
  const lines = diffLines(before.split('\n'), after.split('\n'));
  const isShown = i => lines.slice(Math.max(0, i - CONTEXT_LINES), i + CONTEXT_LINES + 1).some(([sign]) => sign !== ' ');
  const runs = [];
  lines.forEach(([sign, line], i) => {
    if (!isShown(i) && !isShown(i - 1)) return;
    if (runs.at(-1)?.sign !== sign) runs.push({sign, text: ''});
    runs.at(-1).text += isShown(i) ? `${sign} ${line}\n` : '  …\n';
  });
  return runs.map(({sign, text}) => h({'-': 'del.bad', '+': 'ins.good', ' ': 'span'}[sign], text));
}

export class Version {
  #view;
  #pair;
  #decoded;
  #showsSecrets = false;
  #element = h('div.version');

  constructor(view, pair) {
    this.#view = view;
    this.#pair = pair;
  }

  // Returns its element.
  async load() {
    this.#decoded = await this.#decode(this.#pair);
    this.#draw();
    return this.#element;
  }

  async #decode({key, value}) {
    return {text: '', ...(await call('holdfast/decode', {key, value, shows_secrets: this.#showsSecrets}))};
  }

  #button(title, action) {
    return h('button', {onclick: event => this.#view.attempt(() => action(event.target))}, title);
  }

  // With `base`, an earlier version, it shows what has changed since.
  #draw(base) {
    const [pair, {format, kind, text, is_hidden}] = [this.#pair, this.#decoded];
    const reveal = () => {
      this.#showsSecrets = true;
      return this.load();
    };
    const oldest = base?.pair ?? pair;
    const actions = is_hidden
      ? this.#button('Show secret', reveal)
      : [
          oldest.version !== '1' && this.#button(`Compare with ${count(oldest.version - 1)}`, () => this.#compare(oldest)),
          base ? this.#button('Whole value', () => this.#draw()) : this.#button('Copy', button => this.#copy(button)),
          this.#button('Download', () => this.#download()),
        ];
    const equality = base?.pair.value === pair.value ? 'The values are equal.' : "They differ only in what isn't shown.";
    const difference = () => (base.text === text ? equality : diffElements(base.text, text));
    const content = !base ? text : base.is_hidden ? 'The earlier version is a secret.' : difference();
    fill(
      this.#element,
      h(
        'div.row',
        h('b', `Version ${count(pair.version)}`, base && ` against ${count(base.pair.version)}`),
        kind && badge('accent', kind),
        format !== 'text' && badge('plain', format),
        h('span.muted', `revision ${count(pair.mod_revision)} · ${size(atob(pair.value ?? '').length)}`),
        pair.lease && h('span.muted', 'lease ', leaseLink(pair.lease)),
      ),
      h('div.row', actions),
      base && [text, base.text].some(each => each.trimEnd().endsWith('(the rest is left out)')) && h('p.muted', 'Only the beginnings are compared.'),
      content && h('pre', {tabindex: 0}, content),
    );
  }

  async #compare({key, mod_revision}) {
    const {kvs} = await call('kv/range', {key, revision: `${BigInt(mod_revision) - 1n}`, serializable: true});
    this.#draw({pair: kvs[0], ...(await this.#decode(kvs[0]))});
  }

  // Copies text as it is stored, and other values as they are shown. navigator.clipboard doesn't exist on a page
  // without TLS.
  #copy(button) {
    const oncopy = event => {
      event.clipboardData.setData('text/plain', asText(atob(this.#pair.value ?? '')) ?? this.#decoded.text);
      event.preventDefault();
    };
    document.addEventListener('copy', oncopy);
    button.textContent = document.execCommand('copy') ? 'Copied' : 'Not permitted';
    document.removeEventListener('copy', oncopy);
  }

  // Saves the stored bytes.
  #download() {
    const {key, value = '', mod_revision} = this.#pair;
    const bytes = Uint8Array.from(atob(value), c => c.charCodeAt(0));
    const href = URL.createObjectURL(new Blob([bytes], {type: 'application/octet-stream'}));
    const name = atob(key).split('/').at(-1).replace(/[^\w.-]/g, '_');
    h('a', {href, download: `${name}-${mod_revision}.${{JSON: 'json', text: 'txt'}[this.#decoded.format] ?? 'bin'}`}).click();
    URL.revokeObjectURL(href);
  }
}
