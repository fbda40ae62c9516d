// A tile for each node, the notable ones first. Only tiles near the viewport have their replicas drawn.

import { h, patch } from "../../core/dom.js";
import { nodeBadge, nodeStatus } from "../../core/parts.js";
import { diskOf, RESOURCES, shareOf } from "../../core/resources.js";
import { href } from "../../core/router.js";
import { store } from "../../core/store.js";
import { watchUse } from "./list-controls.js";
import { nameClass, sortedNodes, squares } from "./placement.js";
import { Search } from "./search.js";
import { fitHeight, TileGrid } from "./tile-grid.js";

/** @import { NodeSummary, ReplicaSummary } from '../../core/schema.js' */
/** @import { Change } from '../../core/store.js' */
/** @import { Placed } from './tile-grid.js' */
/** @typedef {Placed & {node: NodeSummary, isNotable: boolean, isCurrent: boolean}} Tile */

/** The same as in overview.css. */
const SQUARES_IN_LINE = 12;
const SQUARES_IN_TILE = 8 * SQUARES_IN_LINE;
/** The counts that replace too many squares are as high as this many lines of squares. */
const TALLY_LINES = 4;
/** Estimates for the first frame: the pixels beside and above the tiles, and the height of a row. */
const WIDTH_BESIDE = 296;
const HEIGHT_ABOVE = 130;
const ROW_HEIGHT = 70;

export class Tiles {
  element = h("div", { class: "tile-lists" });
  #search = new Search("");
  /** @type {((replica: ReplicaSummary) => boolean) | null} */
  #isPointedAt = null;
  /** @type {Map<string, Tile>} In the order of the nodes. */
  #tiles = new Map();
  #isInUse = watchUse(this.element, () => this.#arrange());
  #width = innerWidth > 700 ? innerWidth - WIDTH_BESIDE : innerWidth;
  #resizes = new ResizeObserver(([{ contentRect }]) => requestAnimationFrame(() => this.#resize(contentRect.width)));
  #lists = ["Nodes to watch", "Healthy nodes"].map((title) => {
    const [count, grid] = [h("span", { class: "dim" }), new TileGrid((/** @type {Tile} */ tile) => this.#fill(tile))];
    return {
      count,
      grid,
      element: this.element.appendChild(h("div", null, h("h2", null, title, " ", count), grid.element)),
    };
  });

  constructor() {
    this.#resizes.observe(this.element);
  }

  close() {
    this.#resizes.disconnect();
    for (const { grid } of this.#lists) grid.close();
  }

  /** @param {number} width */
  #resize(width) {
    if (!width || width === this.#width) return;
    this.#width = width;
    this.#arrange();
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
      if (tile.row?.isNear) this.#fill(tile);
    }
  }

  #listNodes() {
    const earlier = this.#tiles;
    this.#tiles = new Map(sortedNodes().map((node) => [node.id, earlier.get(node.id) ?? this.#newTile(node)]));
  }

  /** @param {NodeSummary} node */
  #newTile(node) {
    const element = h("div", { class: "tile", role: "listitem", "data-href": href("node", node.id) }, nameLink(node));
    const tile = { element, node, lines: 0, isNotable: false, isCurrent: false };
    this.#update(tile);
    return tile;
  }

  /** A distant tile gets only its name and its height. @param {Tile} tile */
  #update(tile) {
    const { name } = tile.node;
    tile.node = store.nodes.get(tile.node.id) ?? tile.node;
    tile.isCurrent = false;
    const count = store.replicasByNode.count(tile.node.id);
    tile.lines = count > SQUARES_IN_TILE ? TALLY_LINES : Math.ceil(count / SQUARES_IN_LINE);
    if (tile.row) fitHeight(tile.row);
    if (tile.row?.isNear || name !== tile.node.name) this.#fill(tile);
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
    const focused = document.activeElement;
    for (const [index, tiles] of [notable, healthy].entries()) {
      const { element, count, grid } = this.#lists[index];
      element.hidden = tiles.length === 0;
      count.textContent = String(tiles.length);
      grid.show(tiles, this.#width, (innerHeight - HEIGHT_ABOVE) / ROW_HEIGHT);
    }
    if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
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

/** @param {NodeSummary} node */
function nameLink(node) {
  const { id, name, role, leader } = node;
  const title = [name, leader ? "Swarm leader" : role].filter(Boolean).join(", ");
  return h(
    "a",
    { class: `row ${nameClass(node)} ${leader ? "leader" : ""}`, href: href("node", id), title },
    h("span", null, name),
  );
}

/** A bar for each resource: its use, or else its reservations. The last one is the disk. @param {NodeSummary} node */
function bars(node) {
  const shares = RESOURCES.map((resource) => {
    const [reserved, used] = [shareOf([node], resource, "Reserved"), shareOf([node], resource, "Used")];
    const text = `${resource.label}: ${reserved?.text} reserved${used ? `, ${used.percent}% used` : ""}`;
    return { share: used ?? reserved, text };
  });
  if (shares.some(({ share }) => !share)) return null;
  const disk = diskOf(node);
  const all = disk ? [...shares, { share: disk, text: `Disk: ${disk.percent}% used, ${disk.text}` }] : shares;
  const label = all.map(({ text }) => text).join(". ");
  const parts = all.map(({ share }) =>
    h("b", { class: share?.isHigh ? "high" : null, style: `--filled: ${share?.percent}%` }),
  );
  return h("span", { class: "bars", role: "img", "aria-label": label, title: label }, parts);
}
