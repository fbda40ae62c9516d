// The view for many nodes: a list of stacks and services beside a tile for each node.

import { h } from "../../core/dom.js";
import { ServiceList } from "./service-list.js";
import { Tiles } from "./tiles.js";

/** @import { Change } from '../../core/store.js' */
/** @import { Search } from './search.js' */

export class Fleet {
  #tiles = new Tiles();
  #services = new ServiceList((isPointedAt) => this.#tiles.light(isPointedAt));
  element = h("div", { class: "fleet" }, this.#services.element, this.#tiles.element);

  /** @param {Search} search @param {Change} [change] Without it, everything is drawn. */
  draw(search, change) {
    this.#services.draw(search, change);
    this.#tiles.draw(search, change);
  }

  close() {
    this.#tiles.close();
  }
}
