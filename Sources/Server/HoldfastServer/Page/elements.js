// SPDX-License-Identifier: Apache-2.0
// Elements and texts. Names come from the store, where any client can write: they are set as text and never as HTML.

const byId = id => document.getElementById(id);
// Characters that reorder or hide text are written as the commands write them. Words and emoji keep their joiners.
const visible = text => String(text).replace(/(?!(?<=[^\0-~])[\u200c\u200d][^\0-~])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
  character => `\\u{${character.codePointAt(0).toString(16).toUpperCase()}}`);
// The nodes of a content: a text, a node or a list of them. `null`, `undefined`, `false` and '' are left out.
const nodesOf = content => [content].flat(Infinity).filter(part => part != null && part !== false && part !== '')
  .map(part => part instanceof Node ? part : new Text(visible(part)));
function element(tag, content, properties = {}) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...nodesOf(content));
  return made;
}
function svg(tag, attributes, content) {
  const made = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...nodesOf(content));
  return made;
}

// Gives an element the wanted children by changing those that it has, so that selected text, the focus and scroll positions
// stay. A child is used for the node with its `key`, or else for the next one with its tag and `kind`.
function update(parent, content) {
  const wanted = nodesOf(content);
  const spare = new Set(parent.childNodes);
  function take(node, byKey) {
    for (const old of spare)
      if (old.nodeName === node.nodeName && old.kind === node.kind && (!byKey || old.key === node.key) && spare.delete(old)) return old;
  }
  const kept = wanted.map(node => node.key && take(node, true)).map((old, i) => old ?? take(wanted[i], false));
  for (const old of spare) old.remove();
  let next = parent.firstChild;
  wanted.forEach((node, i) => {
    const old = kept[i];
    if (!old) return parent.insertBefore(node, next);
    // Moving a node takes its focus and its selection away, so the others move around it.
    if (old.parentNode && (old.contains(document.activeElement) || old.contains(getSelection().anchorNode)))
      while (next !== old) { next = next.nextSibling; next.previousSibling.remove(); }
    if (old === next) next = next.nextSibling; else parent.insertBefore(old, next);
    if (old instanceof Text) return updateText(old, node.data);
    for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    Object.assign(old, { key: node.key, onclick: node.onclick });
    update(old, [...node.childNodes]);
  });
}
// Word by word, so that a selected command stays selected while a time in its sentence changes.
function updateText(node, text) {
  const [before, after] = [node.data, text].map(words => words.split(/(?= )/));
  if (before.length !== after.length) { node.data = text; return; }
  let offset = 0;
  after.forEach((word, i) => {
    if (word !== before[i]) node.replaceData(offset, before[i].length, word);
    offset += word.length;
  });
}
const fill = (id, content) => update(byId(id), content);

// Texts

const count = number => number == null ? '–' : number.toLocaleString('en', { maximumFractionDigits: number < 10 ? 1 : 0 });
const counted = (number, name, plural = name + 's') => `${count(number)} ${number === 1 ? name : plural}`;
const percent = share => share == null ? '–' : (100 * share).toFixed(1) + ' %';
const timeOfDay = time => new Date(time).toLocaleTimeString('en-GB');
const timeZone = () => new Date().toLocaleTimeString('en-GB', { timeZoneName: 'short' }).split(' ').at(-1);
const sum = (items, figure) => items.reduce((total, item) => total + (figure(item) ?? 0), 0);
// A figure as its `coverage` allows, and what to say beside it unless it is complete and recent.
const covered = (text, coverage) => coverage?.kind === 'partial' ? `≥ ${text}` : text;
const remark = coverage => [{ partial: 'counted so far', sampled: 'from a sample' }[coverage?.kind],
  coverage?.age_s > 5 && `${duration(Math.round(coverage.age_s))} ago`].filter(Boolean).map(text => ` · ${text}`).join('');

function duration(seconds) {
  if (seconds == null) return '–';
  if (seconds > 0 && seconds < 0.001) return Math.round(seconds * 1e6) + ' µs';
  if (seconds > 0 && seconds < 1) return count(seconds * 1000) + ' ms';
  if (seconds < 120) return count(seconds) + ' s';
  if (seconds < 7200) return Math.round(seconds / 60) + ' min';
  if (seconds < 172800) return Math.round(seconds / 3600) + ' h';
  return Math.round(seconds / 86400) + ' d';
}
function bytes(size) {
  if (size == null) return '–';
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, size)) / 10));
  return `${(size / 1024 ** power).toFixed(power ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

// Parts of the page. A tone is 'good', 'warn', 'bad' or ''.

const ring = 'M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18z';
const icons = {
  brand: 'M12 2.5a2.5 2.5 0 1 0 0 5a2.5 2.5 0 0 0 0-5zM12 7.5V21M8 11h8M4 14c0 4 4 7 8 7s8-3 8-7M2.5 16L4 14l2.5 1M21.5 16L20 14l-2.5 1',
  overview: 'M3 13h4l3-8l4 14l3-6h4',
  locks: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4M12 15v2',
  jobs: 'M4 6h16v15H4zM4 11h16M8 3v5M16 3v5',
  caches: 'M12 3l9 5l-9 5l-9-5zM3 12.5l9 5l9-5M3 17l9 5l9-5',
  profile: 'M4 20V11M9.5 20V4M15 20v-7M20.5 20V8',
  tokens: 'M8 12a4 4 0 1 0 0 8a4 4 0 0 0 0-8zM11 13l9-9M17 7l3 3M14 10l2 2',
  viewer: 'M12 4a4 4 0 1 0 0 8a4 4 0 0 0 0-8zM4 21c0-4 4-6 8-6s8 2 8 6',
  theme: 'M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z',
  pause: 'M8 5v14M16 5v14',
  resume: 'M7 5l12 7l-12 7z',
  good: ring + 'M8 12.5l3 3l5-6',
  warn: 'M12 4l10 17H2zM12 10v5M12 18v.1',
  bad: ring + 'M12 7.5v6M12 16.5v.1',
  '': ring + 'M12 7v5l3 2',
};
const icon = name => svg('svg', { class: 'icon', viewBox: '0 0 24 24', 'aria-hidden': true }, svg('path', { d: icons[name] }));
const box = (className, content) => element('div', content, { className, kind: className });
const note = text => element('p', text, { className: 'note' });
const quiet = text => element('span', text, { className: 'quiet' });
// A name in a table takes three lines at most; its drawer shows all of it.
const clamped = name => element('span', name, { className: 'clamped' });
const badge = (text, tone = '') => element('span', text, { className: `badge ${tone}` });
const button = (title, onclick, properties) => element('button', title, { type: 'button', onclick, ...properties });
const lines = (text, properties) => element('pre', new Text(text), properties);
// Copies the text of an element, and tells `done` about it. Browsers offer the clipboard only over https and on localhost.
const copyButton = (id, done = announce) => button(navigator.clipboard ? 'Copy' : 'Select', () => {
  getSelection().selectAllChildren(byId(id));
  navigator.clipboard?.writeText(byId(id).textContent).then(() => done('Copied'), () => done('Selected'));
});
const message = (tone, title, details = []) =>
  box(`message ${tone}`, [icon(tone), element('div', [element('h2', title), nodesOf(details).map(line => element('p', line))])]);
const figure = (title, value, detail, className = '') =>
  element('div', [title, element('b', value), element('p', detail)], { className: `figure ${className}`, kind: title });
const card = (title, content, controls) => element('section',
  [element('header', [element('h2', title), controls], { className: 'controls' }), content], { className: 'card', kind: title });
function choice(title, isChosen, onclick) {
  return button(title, onclick, { ariaPressed: String(isChosen) });
}

// A column is a title, a function from a row to its content, and a class: 'number', or 'wide' for a whole line on a phone.
// A table of up to three columns stays a table on a phone.
function table(columns, rows, propertiesOf = () => ({})) {
  const head = columns.map(([title, , className = '']) => element('th', title, { scope: 'col', className }));
  const body = rows.map(row => element('tr', columns.map(([title, content, className = '']) => {
    const cell = element('td', content(row), { className });
    cell.dataset.title = title;
    return cell;
  }), propertiesOf(row)));
  const parts = [element('thead', element('tr', head)), element('tbody', body)];
  return box('scroll', element('table', parts, { className: columns.length > 3 ? '' : 'narrow' }));
}
const tableOr = (empty, columns, rows, propertiesOf) => rows.length ? table(columns, rows, propertiesOf) : note(empty);

// Dialogs

let noticeTimer;
function announce(text) {
  fill('notice', text);
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => fill('notice', ''), 8000);
}
// A required field does not accept spaces alone.
const field = (title, name, properties = {}) => element('label', [title,
  element('input', null, { name, autocomplete: 'off', maxLength: 200, required: true, pattern: '.*\\S.*', ...properties })]);
const reasonField = (required = true) => field(required ? 'Reason' : 'Reason (optional)', 'reason', { required });
function showDialog(title, content, controls, onsubmit) {
  const parts = [element('h2', title, { id: 'question' }), content, box('controls', controls)];
  byId('dialog').replaceChildren(element('form', parts, { className: 'stack', onsubmit }));
  if (!byId('dialog').open) byId('dialog').showModal();
}
const closeDialog = () => byId('dialog').close();
// Asks before a change. `perform` gets the values of the fields; if it throws, the dialog stays and says why.
function confirmChange({ title, text, fields, action, tone = 'bad', perform }) {
  const [failure, submit] = [element('p', '', { role: 'alert' }), element('button', action, { className: `primary ${tone}` })];
  showDialog(title, [element('p', text), fields, failure], [button('Cancel', closeDialog), submit], async event => {
    event.preventDefault();
    submit.disabled = true;
    try {
      await perform(Object.fromEntries(new FormData(event.target)));
      if (submit.isConnected) closeDialog();
    } catch (error) {
      if (submit.isConnected) update(failure, error.message); else announce(error.message);
    }
    submit.disabled = false;
  });
}
// What a dialog showed, such as a new token, does not stay in the page.
byId('dialog').onclose = () => { if (!byId('dialog').open) byId('dialog').replaceChildren(); };
