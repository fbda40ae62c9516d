// The view for many nodes: a list of stacks and services beside a tile for each node.

import { h, patch } from "../../core/dom.js";
import { sortedBy } from "../../core/format.js";
import { store } from "../../core/store.js";
import { squares } from "./placement.js";
import { ServiceList } from "./service-list.js";
import { Tiles } from "./tiles.js";

/** @import { Change } from '../../core/store.js' */
/** @import { Search } from './search.js' */

const UNPLACED_SQUARES = 80;

export class Fleet {
  #tiles = new Tiles();
  #services = new ServiceList((isPointedAt) => this.#tiles.light(isPointedAt));
  #unplaced = h("div", { class: "unplaced" });
  element = h("div", { class: "fleet" }, this.#services.element, h("div", null, this.#unplaced, this.#tiles.element));

  /** @param {Search} search @param {Change} [change] Without it, everything is drawn. */
  draw(search, change) {
    this.#services.draw(search, change);
    this.#tiles.draw(search, change);
    const mayDiffer = !change || this.#unplaced.firstChild || [...change.nodes].some((id) => !store.nodes.has(id));
    if (mayDiffer) patch(this.#unplaced, unplaced(search));
  }

  close() {
    this.#tiles.close();
  }
}

/** @param {Search} search */
function unplaced(search) {
  const found = store.unplacedReplicas().filter((replica) => search.hasReplica(replica));
  const replicas = found.length > UNPLACED_SQUARES ? found : sortedBy(found, (replica) => replica.id);
  const heading = h("h2", null, "Replicas without a node ", h("span", { class: "dim" }, replicas.length));
  return replicas.length > 0 && [heading, squares(replicas, UNPLACED_SQUARES, () => true)];
}
