/** Benchmark cases for durable and exactly-once delivery, against the disk, JetStream and MQTT. */

import { missingPrograms } from '../baselines/broker.ts'
import { measurePair } from '../harness/pair.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { type Case, job, p50, rate } from './types.ts'

const IN_FLIGHT = 256
/**
 * Enough messages for several seconds. Shorter runs end before JIT compilation, and a disk's first writes are its
 * fastest.
 */
const LONG = 250_000

/** The baseline needs one process, and the mesh needs two. */
const measure = (it: Job): Promise<Measurement> => (it.contender === 'ours' ? measurePair(it) : measureSolo(it))

const file = (group: number, messages: number) =>
  job({ contender: 'fdatasync', pattern: 'store', messages, inFlight: group })
const send = (pattern: 'durable' | 'exactly-once', messages: number, warmUp = messages / 5) =>
  job({ contender: 'ours', pattern, messages, warmUp, inFlight: IN_FLIGHT })

const grouped = { name: 'fdatasync-64', job: file(64, LONG) }
const single = { name: 'fdatasync-1', job: file(1, 1_000) }

/** Both sender and receiver store each message. Timed until the acknowledgement arrives. */
export const durable: Case = {
  name: 'durable',
  unit: 'messages/s',
  measure,
  value: rate,
  ours: send('durable', LONG),
  against: [
    { ...grouped, atLeast: 0.3 },
    { ...single, atLeast: 10 }
  ]
}

/** One durable message at a time. */
export const loneDurable: Case = {
  name: 'durable-lone',
  unit: 'µs p50',
  measure,
  value: p50,
  ours: job({ contender: 'ours', pattern: 'lone-durable', messages: 1_000 }),
  against: [{ ...single, atMost: 4 }]
}

/** Measures only the sender's write, by addressing an unknown agent. */
export const storing: Case = {
  name: 'storing',
  unit: 'messages/s',
  measure: measureSolo,
  value: rate,
  ours: job({ contender: 'ours', pattern: 'store', messages: LONG, inFlight: IN_FLIGHT }),
  against: [grouped, single]
}

/** Each handler commits a state change and the delivery record in one write. */
export const exactlyOnce: Case = {
  name: 'exactly-once',
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: send('exactly-once', LONG),
  against: [{ name: 'durable', job: send('durable', LONG), atLeast: 0.5 }]
}

/**
 * Compares with mosquitto at QoS 2, timed until both the publisher's and the subscriber's handshakes complete. The
 * broker persists its state only periodically.
 */
export const exactlyOnceMqtt: Case = {
  ...exactlyOnce,
  name: 'exactly-once-mqtt',
  lacks: missingPrograms('mosquitto'),
  against: [
    { job: job({ contender: 'mqtt', pattern: 'exactly-once', messages: LONG / 5, inFlight: IN_FLIGHT }), atLeast: 4 }
  ]
}

/** Throughput after this many earlier deliveries. */
export const deliveredBefore = [100_000, 1_000_000].map((before): Case => {
  const after = (warmUp: number) => send('exactly-once', 60_000, warmUp)
  return {
    name: `exactly-once-after-${before}`,
    unit: 'µs each',
    measure: measurePair,
    value: (measurement) => 1e6 / rate(measurement),
    ours: after(before),
    against: [{ name: 'after-10000', job: after(10_000), atMost: 1.25 }]
  }
})

/** Time from starting a node with a backlog of undelivered messages until it has stored a new one. */
export const recovery: Case = {
  name: 'recovery-100000',
  unit: 's',
  measure: measureSolo,
  value: ({ seconds }) => seconds,
  ours: job({ contender: 'ours', pattern: 'recovery', messages: 100_000, warmUp: 0, inFlight: IN_FLIGHT }),
  against: [{ name: 'limit', limit: 2, atMost: 1 }]
}
