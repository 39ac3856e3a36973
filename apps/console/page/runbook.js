// The Runbook page shows one section of docs/runbooks.md, which is embedded so that it is available during an outage.
import {address, empty, fill, h, heading} from './ui.js';

export const runbookLink = id => h('a', {href: address('runbook', {id})}, `Runbook: ${id}`);

// Renders code spans and links. Other documentation pages aren't embedded, so they are only named.
function inline(markdown) {
  return markdown.split(/(`.*?`|\[.*?\]\(.*?\))/).map((part, i) => {
    if (i % 2 === 0) return part;
    if (part.startsWith('`')) return h('code', part.slice(1, -1));
    const [, text, target] = part.match(/\[(.*)\]\((.*)\)/);
    return target.startsWith('#') ? h('a', {href: address('runbook', {id: target.slice(1)})}, text) : `${text} (docs/${target})`;
  });
}

export async function runbookPage(view) {
  const {id = ''} = view.parameters;
  const sections = (await (await fetch('runbooks.md')).text()).split(/^#+ /m);
  const section = sections.find(text => text.toLowerCase().startsWith(`${id.toLowerCase()}\n`));
  if (!section) return fill(view.content, empty(`There is no runbook for "${id}".`));
  const [title, meaning, ...steps] = section.trim().split(/\n+- |\n\n/).map(text => text.replace(/\s+/g, ' '));
  const rows = steps.map(step => step.split(/:?\*\*/)).map(([, name, text = '']) => [h('dt', name), h('dd', inline(text))]);
  fill(view.content, heading(`Runbook: ${title}`, inline(meaning)), h('dl.card.runbook', rows));
}
