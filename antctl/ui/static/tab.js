// Links without reloads, the keyboard, and light or dark.
const one = (selector) => document.querySelector(selector);
const tell = () => emitEvent("navigate", location.pathname + location.search);

window.follow = (address) => {
  const before = location.pathname;
  history.pushState(null, "", address);
  if (location.pathname !== before) scrollTo(0, 0);
  tell();
};
addEventListener("popstate", tell);

const system = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (system.matches ? "dark" : "light");
const theme = () => localStorage.getItem("theme") ?? systemTheme();
const paint = () => (document.documentElement.dataset.theme = theme());
system.addEventListener("change", paint);
paint();

function switchTheme() {
  const other = theme() === "dark" ? "light" : "dark";
  if (other === systemTheme()) localStorage.removeItem("theme");
  else localStorage.setItem("theme", other);
  paint();
}

function clicked(event) {
  if (event.target.closest("#theme")) return switchTheme();
  const link = event.target.closest("a[href^='/']");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  follow(link.getAttribute("href"));
}
addEventListener("click", clicked, { capture: true });

const STEPS = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1] };

function nextLink(cell, [down, right]) {
  const rows = cell.closest("table").rows;
  let [row, column] = [cell.parentElement.rowIndex, cell.cellIndex];
  while (rows[(row += down)] && rows[0].cells[(column += right)]) {
    const link = rows[row].cells[column]?.querySelector("a");
    if (link) return link;
  }
}

addEventListener("keydown", (event) => {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || target.isContentEditable) return;
  if (target.closest(".q-field")) {
    if (key === "Escape") target.blur();
    return;
  }
  if (key === "Escape") one("aside .close")?.click();
  else if (key === "/") one("main input, main .cm-content")?.focus();
  else if (/^[1-9]$/.test(key)) one(`nav a:nth-child(${key})`)?.click();
  else if (key in STEPS && target.closest("td")) nextLink(target.closest("td"), STEPS[key])?.focus();
  else return;
  event.preventDefault();
});

// Pointing at a box or an edge of the map fades the unrelated edges.
function highlight({ type, target }) {
  const names = (element) => element?.dataset.boxes.split(" ") ?? [];
  const chosen = type === "click" ? [] : names(target.closest?.("[data-boxes]"));
  for (const edge of document.querySelectorAll(".map .edge"))
    edge.toggleAttribute("data-faded", !chosen.every((name) => names(edge).includes(name)));
}
for (const type of ["mouseover", "focusin", "click"]) addEventListener(type, highlight);
