import type { Mutant } from './types.ts'

const promise = 'an overlay is one'
const scenario = 'hyparview'
const hyparview = 'src/overlay/core/hyparview/hyparview.ts'
const plumtree = 'src/overlay/core/plumtree/plumtree.ts'

export const overlay: readonly Mutant[] = [
  {
    name: 'nobody goes to the heir of a neighbour that lets him go',
    promise,
    scenario,
    soon: true,
    file: hyparview,
    find: 'if (heir !== undefined && heir !== this.#self && !this.#active.has(heir))',
    replace: 'if (heir !== undefined && heir === this.#self)'
  },
  {
    name: 'the sides of a partition never meet again',
    promise,
    scenario,
    file: hyparview,
    find: 'this.#reunite(input.peer)',
    replace: 'this.#passive.remember([input.peer])'
  },
  {
    name: 'a neighbour that cannot be reached stays one',
    promise,
    scenario,
    soon: true,
    file: hyparview,
    find: 'this.#passive.delete(peer)\n    this.#views.drop(peer)',
    replace: 'this.#passive.delete(peer)'
  },
  {
    name: 'what was announced and does not come is not asked for',
    promise,
    scenario,
    file: plumtree,
    find: "this.#sink.push({ kind: 'graft', to: peer, id })",
    replace: ''
  },
  {
    name: 'whoever has to make room is left to nobody, as in the paper',
    promise,
    scenario,
    file: 'src/overlay/core/hyparview/views.ts',
    find: 'this.#disconnect(peer, true, heir)',
    replace: 'this.#disconnect(peer, true, undefined)'
  },
  {
    name: 'a graft is not answered with what it asks for',
    promise,
    scenario,
    file: plumtree,
    find: "this.#sink.push({ kind: 'push', to: [from], id, hops: kept.hops + 1, payload: kept.payload })",
    replace: ''
  }
]
