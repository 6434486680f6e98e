/** Peer: a NATS key-value bucket in memory over TLS. One client writes, and another keeps a copy through a watch. */
import { StorageType } from '@nats-io/jetstream'
import { Kvm } from '@nats-io/kv'
import type { Contender } from '../harness/types.ts'
import { counter, oneWay } from '../workloads/load.ts'
import { connectNats, startNats } from './nats-server.ts'

const BUCKET = 'bench'

export const contender: Contender = {
  async receive(job, tally) {
    const { address, pid, stop } = await startNats({ tls: true })
    const connection = await connectNats(address)
    const bucket = await new Kvm(connection).create(BUCKET, { storage: StorageType.Memory })
    const changes = await bucket.watch()
    const count = counter(job, tally)
    const copy = new Map<string, Uint8Array>()
    void (async () => {
      for await (const { key, value } of changes) copy.set(key, count(value))
    })()
    return { address, processes: [pid], close: () => connection.close().finally(stop) }
  },

  async connect(job, address, tally) {
    const connection = await connectNats(address)
    const bucket = await new Kvm(connection).open(BUCKET)
    let keys = 0
    const put = (value: unknown) => bucket.put(`key-${keys++}`, value as Uint8Array)
    return { run: oneWay(job, tally, put), close: () => connection.close() }
  }
}
