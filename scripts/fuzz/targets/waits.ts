/** The fuzz targets for wait reports and probes. Accepted reports are also searched for deadlocks. */

import { decodePass, decodeProbe, encodePass, encodeProbe } from '../../../protocols/publish-subscribe/wait-codec.ts'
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
  target({ name: 'wait report', read: search, write: encodeReport, values: [seed] }),
  target({
    name: 'wait probe',
    read: decodeProbe,
    write: encodeProbe,
    values: [
      { via: 'agent', name: 'a', waiter: 1, maxAge: 2, initiator: 'p', consumer: 3, serial: 4, room: 5, presumed: true }
    ]
  }),
  target({ name: 'wait pass', read: decodePass, write: encodePass, values: [{ waiter: 1, reason: 'cycle', bytes: 9 }] })
]
