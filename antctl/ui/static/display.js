// Draws what widgets/display.py describes: a node is [name, attributes, children], a string is text.
import { h, resolveComponent } from "vue";

function draw(node) {
  if (typeof node === "string") return node;
  const [name, attributes, children] = node;
  if (name === "aside") return h(name, { ...attributes, ...borrowFocus }, children.map(draw));
  if (name.startsWith("q-")) return h(resolveComponent(name), attributes, () => children.map(draw));
  return h(name, attributes, children.map(draw));
}

// A panel takes the keyboard when it opens, and gives it back when it closes.
const borrowFocus = {
  onVnodeMounted({ el }) {
    el.opener = document.activeElement;
    if (!el.opener.matches("input")) el.focus({ preventScroll: true });
  },
  onVnodeBeforeUnmount({ el }) {
    if (el.contains(document.activeElement)) el.opener.focus();
  },
};

export default {
  props: { nodes: { type: String, default: "[]" } },
  render() {
    return h("div", { class: "display" }, JSON.parse(this.nodes).map(draw));
  },
};
