/** Mutants of HyParView and Plumtree. */

import type { Mutant } from './types.ts'

const guarantee = 'the overlay stays connected'
const scenario = 'hyparview'
const hyparview = 'src/overlay/core/hyparview/hyparview.ts'
const plumtree = 'src/overlay/core/plumtree/plumtree.ts'

export const overlay: readonly Mutant[] = [
  {
    name: 'a displaced node does not connect to the suggested replacement',
    guarantee,
    scenario,
    soon: true,
    seed: 3,
    file: hyparview,
    find: 'if (heir !== undefined && heir !== this.#self && !this.#active.has(heir))',
    replace: 'if (heir !== undefined && heir === this.#self)'
  },
  {
    name: 'the sides of a healed partition never reconnect',
    guarantee,
    scenario,
    file: hyparview,
    find: 'this.#reunite(input.peer)',
    replace: 'this.#passive.remember([input.peer])'
  },
  {
    name: 'an unreachable neighbour stays in the active view',
    guarantee,
    scenario,
    soon: true,
    file: hyparview,
    find: 'this.#passive.delete(peer)\n    this.#views.drop(peer)',
    replace: 'this.#passive.delete(peer)'
  },
  {
    name: 'an announced payload that does not arrive is never requested',
    guarantee,
    scenario,
    file: plumtree,
    find: 'else this.#sendGraft(peer, id)',
    replace: ''
  },
  {
    name: 'a displaced neighbour is given no replacement, as in the paper',
    guarantee,
    scenario,
    file: 'src/overlay/core/hyparview/views.ts',
    find: 'this.#disconnect(peer, true, heir)',
    replace: 'this.#disconnect(peer, true, undefined)'
  },
  {
    name: 'a graft is not answered with its payload',
    guarantee,
    scenario,
    file: plumtree,
    find: "this.#sink.push({ kind: 'push', to: [from], id, hops: kept.hops + 1, payload: kept.payload })",
    replace: ''
  }
]
