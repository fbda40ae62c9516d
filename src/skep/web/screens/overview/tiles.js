// A tile for each node, the notable ones first. Only tiles near the viewport have their replicas drawn.

import { h, keep, patch } from "../../core/dom.js";
import { nodeBadge, nodeStatus } from "../../core/parts.js";
import { RESOURCES, shareOf } from "../../core/resources.js";
import { href } from "../../core/router.js";
import { store } from "../../core/store.js";
import { watchUse } from "./list-controls.js";
import { nameClass, sortedNodes, squares } from "./placement.js";
import { Search } from "./search.js";

/** @import { NodeSummary, ReplicaSummary } from '../../core/schema.js' */
/** @import { Change } from '../../core/store.js' */
/** @typedef {{element: HTMLElement, node: NodeSummary, isNotable: boolean, isNear: boolean, isCurrent: boolean}} Tile */

/** The same as in overview.css. */
const SQUARES_IN_LINE = 12;
const SQUARES_IN_TILE = 8 * SQUARES_IN_LINE;
/** The counts that replace too many squares are as high as this many lines of squares. */
const TALLY_LINES = 4;
/** These are drawn at once, so that the first frame is complete. */
const FIRST_TILES = 100;

export class Tiles {
  element = h("div", { class: "tile-lists" });
  #search = new Search("");
  /** @type {((replica: ReplicaSummary) => boolean) | null} */
  #isPointedAt = null;
  /** @type {Map<string, Tile>} In the order of the nodes. */
  #tiles = new Map();
  #isInUse = watchUse(this.element, () => this.#arrange());
  #viewport = new IntersectionObserver((entries) => this.#onScroll(entries), { rootMargin: "400px" });

  close() {
    this.#viewport.disconnect();
  }

  /** @param {Search} search @param {Change} [change] Without it, every tile is drawn. */
  draw(search, change) {
    this.#search = search;
    const changed = change ? [...change.nodes, ...this.#withBadge(change.groups)] : [...this.#tiles.keys()];
    const isResorted =
      !change ||
      change.groups.size > 0 ||
      changed.some((id) => hasNewPlace(this.#tiles.get(id)?.node, store.nodes.get(id)));
    if (isResorted) this.#listNodes();
    const tiles = changed.flatMap((id) => this.#tiles.get(id) ?? []);
    for (const tile of tiles) this.#update(tile);
    if (isResorted || tiles.some((tile) => tile.isNotable !== isNotable(tile.node))) this.#arrange();
  }

  /** The nodes whose badge may take its colour from one of these groups. @param {Set<string>} groups */
  #withBadge(groups) {
    const nodes = groups.size ? [...store.nodes.values()] : [];
    return nodes.filter((node) => groups.has(node.group) && nodeStatus(node)).map(({ id }) => id);
  }

  /** Fade all other replicas. @param {((replica: ReplicaSummary) => boolean) | null} isPointedAt */
  light(isPointedAt) {
    if (isPointedAt === this.#isPointedAt) return;
    this.#isPointedAt = isPointedAt;
    for (const tile of this.#tiles.values()) {
      tile.isCurrent = false;
      if (tile.isNear) this.#fill(tile);
    }
  }

  #listNodes() {
    const earlier = this.#tiles;
    this.#tiles = new Map(sortedNodes().map((node) => [node.id, earlier.get(node.id) ?? this.#newTile(node)]));
    for (const [id, { element }] of earlier) if (!this.#tiles.has(id)) this.#viewport.unobserve(element);
  }

  /** @param {NodeSummary} node */
  #newTile(node) {
    const element = keep(h("li", { key: node.id, "data-href": href("node", node.id) }, nameLink(node)));
    const tile = { element, node, isNotable: false, isNear: false, isCurrent: false };
    this.#viewport.observe(element);
    this.#update(tile);
    return tile;
  }

  /** A distant tile gets only its name and its height. @param {Tile} tile */
  #update(tile) {
    const { name } = tile.node;
    tile.node = store.nodes.get(tile.node.id) ?? tile.node;
    tile.isCurrent = false;
    const count = store.replicasByNode.count(tile.node.id);
    const lines = count > SQUARES_IN_TILE ? TALLY_LINES : Math.ceil(count / SQUARES_IN_LINE);
    tile.element.style.setProperty("--lines", String(lines));
    if (tile.isNear || name !== tile.node.name) this.#fill(tile);
  }

  /** @param {IntersectionObserverEntry[]} entries */
  #onScroll(entries) {
    for (const { target, isIntersecting } of entries) {
      const tile = this.#tiles.get(target.getAttribute("data-key") ?? "");
      if (tile) tile.isNear = isIntersecting;
      if (tile?.isNear) this.#fill(tile);
    }
  }

  /** @param {Tile} tile */
  #fill(tile) {
    if (tile.isCurrent) return;
    tile.isCurrent = true;
    const { node, element } = tile;
    const replicas = store.replicasOn(node.id);
    const isLit = this.#isPointedAt ?? ((replica) => this.#search.hasReplica(replica));
    const status = nodeStatus(node) ? nodeBadge(node) : bars(node);
    patch(element, nameLink(node), status, squares(replicas, SQUARES_IN_TILE, isLit));
  }

  #arrange() {
    const isInUse = this.#isInUse();
    for (const tile of this.#tiles.values()) tile.isNotable = isNotable(tile.node) || (isInUse && tile.isNotable);
    const found = [...this.#tiles.values()].filter(({ node }) => this.#search.hasNode(node.id));
    const notable = found.filter((tile) => tile.isNotable);
    notable.sort((a, b) => Number(a.node.state === "ready") - Number(b.node.state === "ready"));
    const healthy = found.filter((tile) => !tile.isNotable);
    if (!this.element.isConnected) for (const tile of [...notable, ...healthy].slice(0, FIRST_TILES)) this.#fill(tile);
    patch(this.element, tileList("Nodes to watch", notable), tileList("Healthy nodes", healthy));
  }
}

/** @param {NodeSummary | undefined} before @param {NodeSummary | undefined} after */
function hasNewPlace(before, after) {
  return /** @type {const} */ (["id", "name", "cluster", "group", "role", "state"]).some(
    (key) => before?.[key] !== after?.[key],
  );
}

/** @param {NodeSummary} node */
function isNotable(node) {
  return nodeStatus(node) !== "" || store.unhealthyByNode.count(node.id) > 0;
}

/** @param {string} title @param {Tile[]} tiles */
function tileList(title, tiles) {
  const heading = h("h2", null, title, " ", h("span", { class: "dim" }, tiles.length));
  const list = h(
    "ul",
    { class: "tiles" },
    tiles.map((tile) => tile.element),
  );
  return tiles.length > 0 && h("div", { key: title }, heading, list);
}

/** @param {NodeSummary} node */
function nameLink(node) {
  const { id, name, role, leader } = node;
  const title = [name, leader ? "leader" : role].filter(Boolean).join(", ");
  return h(
    "a",
    { class: `row ${nameClass(node)} ${leader ? "leader" : ""}`, href: href("node", id), title },
    h("span", null, name),
  );
}

/** A bar for each resource: its use, or else its reservations. @param {NodeSummary} node */
function bars(node) {
  const shares = RESOURCES.map((resource) => {
    const [reserved, used] = [shareOf([node], resource, "Reserved"), shareOf([node], resource, "Used")];
    const text = `${resource.label}: ${reserved?.text} reserved${used ? `, ${used.percent}% used` : ""}`;
    return { share: used ?? reserved, text };
  });
  if (shares.some(({ share }) => !share)) return null;
  const label = shares.map(({ text }) => text).join(". ");
  const parts = shares.map(({ share }) =>
    h("b", { class: share?.isHigh ? "high" : null, style: `--filled: ${share?.percent}%` }),
  );
  return h("span", { class: "bars", role: "img", "aria-label": label, title: label }, parts);
}
