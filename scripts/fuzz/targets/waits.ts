/** The fuzz target for wait reports. Accepted reports are also searched for deadlocks. */

import { decodeReport, encodeReport } from '../../../protocols/waits/codec.ts'
import type { Wait, WaitReport } from '../../../protocols/waits/messages.ts'
import { CycleDetector } from '../../../src/agent/cycles/core/cycle-detector.ts'
import { type Target, target } from './target.ts'

const wait: Wait = { agent: 'a', request: false, type: 1, id: 2, key: 3, order: 4, peer: null, instance: null }
const runs = [{ id: 5, key: 3, order: 4, waits: [wait, { ...wait, request: true, id: 5, peer: 6, instance: 7 }] }]
const seed: WaitReport = {
  edges: [['a', 'a']],
  handlers: [
    { agent: 'a', instance: 'i', request: false, type: null, except: [8], full: true, runs },
    { agent: 'a', instance: 'i', request: true, type: 1, except: [], full: false, runs }
  ],
  cycles: [5, 10],
  victims: [[5, 2 ** 48 + 1]]
}

function search(bytes: Uint8Array): WaitReport {
  const report = decodeReport(bytes)
  const instancesOf = () => ['p', 'q'].map((peer) => ({ peer, instance: 'i' }))
  const reports = new Map([['q', report]])
  new CycleDetector('p').observe(
    { edges: seed.edges, handlersOf: () => seed.handlers, reports, instancesOf, sentAt: () => 0 },
    0
  )
  return report
}

export const waits: readonly Target[] = [
  target({ name: 'wait report', read: search, write: encodeReport, values: [seed] })
]
