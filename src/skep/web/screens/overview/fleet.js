// The view for many nodes: a list of stacks and services beside a tile for each node.

import { h, patch } from "../../core/dom.js";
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
    if (!change || change.nodes.has("")) patch(this.#unplaced, unplaced(search));
  }

  close() {
    this.#tiles.close();
  }
}

/** @param {Search} search */
function unplaced(search) {
  const replicas = store.replicasOn("").filter((replica) => search.hasReplica(replica));
  const heading = h("h2", null, "Replicas without a node ", h("span", { class: "dim" }, replicas.length));
  return replicas.length > 0 && [heading, squares(replicas, UNPLACED_SQUARES, () => true)];
}
