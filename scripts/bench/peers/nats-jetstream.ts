/** Peer: acknowledged publishes to a JetStream file stream through the official client, without TLS or a consumer. */
import { jetstream, jetstreamManager, StorageType } from '@nats-io/jetstream'
import type { Contender } from '../harness/types.ts'
import { repeat } from '../workloads/load.ts'
import { payloadOf } from '../workloads/payloads.ts'
import { connectNats, startNats } from './nats-server.ts'

const STREAM = 'bench'

export const contender: Contender = {
  async receive(_job, tally) {
    const { address, pid, stop } = await startNats({ tls: false })
    const connection = await connectNats(address)
    const { streams } = await jetstreamManager(connection)
    await streams.add({ name: STREAM, subjects: [STREAM], storage: StorageType.File })
    let before = 0
    return {
      address,
      processes: [pid],
      // Nothing consumes the stream, so only the number of stored messages is checked.
      async sent() {
        const { messages } = (await streams.info(STREAM)).state
        for (; before < messages; before++) tally.counted(0)
        return {}
      },
      close: () => connection.close().finally(stop)
    }
  },

  async connect(job, address, tally) {
    const connection = await connectNats(address)
    const client = jetstream(connection, { timeout: 30_000 })
    const { make, encode } = payloadOf(job)
    const publish = (): Promise<unknown> => {
      tally.counted(0)
      return client.publish(STREAM, encode(make()))
    }
    return { run: (messages) => repeat(messages, job.inFlight, publish), close: () => connection.close() }
  }
}
