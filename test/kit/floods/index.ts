/** The floods used by tests and benchmarks, by name. */

import { connections } from './connections.ts'
import { emptyRpcs, forgeries, grafts } from './gossip.ts'
import { handshakes } from './handshakes.ts'
import { echoes, resets, streams } from './streams.ts'
import { lookups } from './table.ts'
import type { Begin } from './types.ts'

/** The control: it uses CPU time but sends nothing. */
const nothing: Begin = async () => ({
  stroke: () => {
    const until = performance.now() + 1
    while (performance.now() < until);
  },
  [Symbol.asyncDispose]: async () => {}
})

export const floods = {
  nothing,
  connections,
  handshakes,
  streams,
  resets,
  echoes,
  lookups,
  forgeries,
  grafts,
  emptyRpcs
} satisfies Record<string, Begin>
