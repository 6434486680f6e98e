/** Peer: a JetStream stream with three replicas and a durable pull consumer, through the official client without TLS. */
import { AckPolicy, type PubAck } from '@nats-io/jetstream'
import { createInbox, type NatsConnection, type Payload } from '@nats-io/transport-node'
import type { Contender } from '../harness/types.ts'
import { counter, oneWay } from '../workloads/load.ts'
import { consumeStream, STREAM } from './jetstream-cluster.ts'
import { connectNats } from './nats-server.ts'

/** The messages that the consumer asks for at once. */
export const PREFETCH = 4_096
/** An acknowledgement covers all earlier messages, as a position in the mesh does, and each one is a Raft entry. */
const ACK_INTERVAL = 4_096

/** `sync` makes the servers sync before they acknowledge. */
export function streamContender(sync: boolean): Contender {
  return {
    async receive(job, tally) {
      const count = counter(job, tally)
      let left = 0
      const receiver = await consumeStream({
        sync,
        stream: {},
        // On a slow disk, the default of 30 s could pass between two acknowledgements.
        consumer: { ack_policy: AckPolicy.All, max_ack_pending: -1, ack_wait: 600e9 },
        consume: {
          max_messages: PREFETCH,
          callback(message) {
            count(message.data)
            if (--left % ACK_INTERVAL === 0) message.ack()
          }
        }
      })
      return { ...receiver, expect: async (messages) => void (left = messages) }
    },

    async connect(job, address, tally) {
      const connection = await connectNats(address)
      const publish = publisherOn(connection)
      return { run: oneWay(job, tally, (data) => publish(STREAM, data as Uint8Array)), close: () => connection.close() }
    }
  }
}

/** Cheaper than `jetstream().publish()`, which makes a reply subject and a timer for each message. */
export function publisherOn(connection: NatsConnection): (subject: string, data: Payload) => Promise<void> {
  const options = { reply: createInbox() }
  // The leader acknowledges the publications of one connection in order.
  const waiting: PromiseWithResolvers<void>[] = []
  connection.subscribe(options.reply, {
    callback(error, reply) {
      const { resolve, reject } = waiting.shift()!
      if (error === null && reply.data.length > 0 && reply.json<PubAck>().seq > 0) resolve()
      else reject(error ?? new Error(`JetStream refused a publication: ${reply.string() || 'no responders'}`))
    }
  })
  return (subject, data) => {
    const acknowledged = Promise.withResolvers<void>()
    waiting.push(acknowledged)
    connection.publish(subject, data, options)
    return acknowledged.promise
  }
}

export const contender = streamContender(true)
