/** Peer: core NATS over TLS. Subscribers use callbacks, which are faster than the client's iterators. */
import type { Msg, NatsConnection } from '@nats-io/transport-node'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, oneWay } from '../workloads/load.ts'
import { payloadOf } from '../workloads/payloads.ts'
import { connectNats, startNats } from './nats-server.ts'

const SUBJECT = 'bench'
const REQUEST = { timeout: 30_000 }
/** Bytes published between two flushes. */
const FLUSH_BYTES = 128 * 1024

export const contender: Contender = {
  async receive(job, tally) {
    const { address, pid, stop } = await startNats({ tls: true })
    const connection = await connectNats(address)
    const handle = handler(job, tally)
    connection.subscribe(SUBJECT, { callback: (_error, message) => handle(message) })
    await connection.flush()
    return { address, processes: [pid], close: () => connection.close().finally(stop) }
  },

  async connect(job, address, tally) {
    const connection = await connectNats(address)
    return { run: load(connection, job, tally), close: () => connection.close() }
  }
}

function handler(job: Job, tally: Tally): (message: Msg) => void {
  const { encode, decode } = payloadOf(job)
  const count = counter(job, tally)
  if (job.pattern === 'requests') return (message) => message.respond(encode(count(decode(message.data))))
  return (message) => count(decode(message.data))
}

function load(connection: NatsConnection, job: Job, tally: Tally): Sender['run'] {
  const { encode, decode } = payloadOf(job)
  if (job.pattern === 'requests') {
    return echoes(job, tally, async (value) => decode((await connection.request(SUBJECT, encode(value), REQUEST)).data))
  }
  const publish = publisher(connection)
  return oneWay(job, tally, (value) => publish(SUBJECT, encode(value)))
}

/** `publish` has no backpressure. Waiting for the previous flush bounds the buffer without emptying the connection. */
function publisher(connection: NatsConnection): (subject: string, data: Uint8Array) => Promise<void> | undefined {
  let unflushed = 0
  let flush: Promise<void> | undefined
  return (subject, data) => {
    connection.publish(subject, data)
    unflushed += data.length
    if (unflushed < FLUSH_BYTES) return undefined
    unflushed = 0
    const previous = flush
    flush = connection.flush()
    return previous
  }
}
