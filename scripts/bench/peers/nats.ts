/** Peer: core NATS over TLS. Subscribers use callbacks, which are faster than the client's iterators. */
import { createInbox, type Msg, type NatsConnection } from '@nats-io/transport-node'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, hasReplies, oneWay, staged } from '../workloads/load.ts'
import { payloadOf } from '../workloads/payloads.ts'
import { generate, tokenStreams } from '../workloads/tokens.ts'
import { connectNats, startNats } from './nats-server.ts'

const SUBJECT = 'bench'
const REQUEST = { timeout: 30_000 }
/** Bytes published between two flushes. */
const FLUSH_BYTES = 128 * 1024

export const contender: Contender = {
  async receive(job, tally) {
    const { address, pid, stop } = await startNats({ tls: true })
    const subscribers = job.pattern === 'publish' ? (job.copies ?? 1) : 1
    const connections = await Promise.all(Array.from({ length: subscribers }, () => connectNats(address)))
    for (const connection of connections) {
      const handle = handler(job, tally)
      connection.subscribe(SUBJECT, { callback: (_error, message) => handle(message) })
      await connection.flush()
    }
    const close = async (): Promise<void> => {
      await Promise.all(connections.map((connection) => connection.close()))
      stop()
    }
    return { address, processes: [pid], close }
  },

  async connect(job, address, tally) {
    const connection = await connectNats(address)
    return { run: load(connection, job, tally), close: () => connection.close() }
  }
}

function handler(job: Job, tally: Tally): (message: Msg) => void {
  const { encode, decode } = payloadOf(job)
  const count = counter(job, tally)
  if (job.pattern === 'tokens') return (message) => void sendTokens(message, tally)
  if (hasReplies(job)) return (message) => message.respond(encode(count(decode(message.data))))
  return (message) => count(decode(message.data))
}

function load(connection: NatsConnection, job: Job, tally: Tally): Sender['run'] {
  const { encode, decode } = payloadOf(job)
  if (job.pattern === 'tokens') return tokenStreams(job, tally, tokenReader(connection))
  if (hasReplies(job)) {
    const call = async (value: unknown) => decode((await connection.request(SUBJECT, encode(value), REQUEST)).data)
    return echoes(job, tally, staged(job, call))
  }
  const publish = publisher(connection)
  return oneWay(job, tally, (value) => publish(SUBJECT, encode(value)))
}

/** A stream is a series of replies that an empty one ends. It has no backpressure or cancellation. */
async function sendTokens(request: Msg, tally: Tally): Promise<void> {
  for await (const token of generate(Number(request.string()), tally)) request.respond(token)
  request.respond()
}

function tokenReader(connection: NatsConnection): Parameters<typeof tokenStreams>[2] {
  return (count, onToken) =>
    new Promise((resolve) => {
      const reply = createInbox()
      const subscription = connection.subscribe(reply, {
        callback(_error, message) {
          if (message.data.length > 0) return onToken(message.string())
          subscription.unsubscribe()
          resolve()
        }
      })
      connection.publish(SUBJECT, String(count), { reply })
    })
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
