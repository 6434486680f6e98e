/** Exposes `node.counters()` and event counts as metrics. */

import type { Counters } from '../../telemetry/core/counters.ts'
import { by, counter, type Metric } from '../../telemetry/metric.ts'

/** The type forces every counter to have a help text. */
const HELP: Readonly<Record<keyof Counters, string>> = {
  dropped: 'At-most-once messages lost on this node',
  refused: 'Messages and requests rejected by a full mailbox',
  droppedOldest: 'Queued messages evicted for newer ones',
  droppedNewest: 'New messages dropped by a full mailbox',
  spilled: 'Messages spilled to disk',
  reclaimed: 'Spilled messages recovered after a restart',
  redirected: 'Messages redirected by a full mailbox',
  shed: 'Messages and requests shed because the node or agent was overloaded',
  forbidden: 'Operations denied by the access rules',
  throttled: 'Messages and requests delayed by the adaptive concurrency limit',
  datagramsLost: 'Datagram messages that did not arrive',
  datagramsLate: 'Datagram messages that arrived out of order',
  datagramsRefused: 'Datagrams rejected as forged or replayed',
  unprotected: 'Messages and requests rejected for lacking required protection',
  keysRefused: 'Agent certificates rejected',
  connectionsRefused: 'Connections rejected',
  streamsRefused: 'Peer streams reset because of rejected input',
  outsidersRefused: 'External clients rejected or disconnected for misbehaviour',
  subscriptionsDropped: 'Publications and rumours dropped by full subscriptions and listeners',
  spansDropped: 'Spans lost to a full buffer or an exporter failure'
}

/** `events` holds the event counts by kind. */
export function incidentMetrics(counters: Counters, events: ReadonlyMap<string, number>): Metric[] {
  const names = Object.keys(HELP) as (keyof Counters)[]
  return [
    ...names.map((name) => counter(`phoenix_${snake(name)}_total`, HELP[name], counters[name])),
    counter('phoenix_events_total', 'Node events, by kind', by('kind', events))
  ]
}

function snake(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
}
