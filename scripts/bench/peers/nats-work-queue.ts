/** Peer: a JetStream work queue with three replicas and a pull consumer, through the official client without TLS. */
import { AckPolicy, jetstream, RetentionPolicy } from '@nats-io/jetstream'
import type { Contender } from '../harness/types.ts'
import { counter, oneWay } from '../workloads/load.ts'
import { consumeStream, STREAM } from './jetstream-cluster.ts'
import { connectNats } from './nats-server.ts'

/** `sync` makes the servers sync before they acknowledge. */
export const workQueueContender = (sync: boolean): Contender => ({
  receive(job, tally) {
    const count = counter(job, tally)
    return consumeStream({
      sync,
      stream: { retention: RetentionPolicy.Workqueue },
      consumer: { ack_policy: AckPolicy.Explicit, max_ack_pending: job.inFlight },
      consume: {
        max_messages: job.inFlight,
        callback(message) {
          count(message.data)
          message.ack()
        }
      }
    })
  },

  async connect(job, address, tally) {
    const connection = await connectNats(address)
    const client = jetstream(connection, { timeout: 30_000 })
    return {
      run: oneWay(job, tally, (data) => client.publish(STREAM, data as Uint8Array)),
      close: () => connection.close()
    }
  }
})

export const contender = workQueueContender(true)
