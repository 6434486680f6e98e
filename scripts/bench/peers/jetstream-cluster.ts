/** A stream with three replicas and one durable consumer, on a new JetStream cluster. */
import {
  type ConsumeOptions,
  type ConsumerConfig,
  jetstream,
  jetstreamManager,
  StorageType,
  type StreamConfig
} from '@nats-io/jetstream'
import type { RunningBroker } from '../baselines/broker.ts'
import { startNatsCluster } from '../baselines/nats-cluster.ts'
import { poll } from '../harness/poll.ts'
import type { Receiver } from '../harness/types.ts'
import { connectNats } from './nats-server.ts'

/** The name of the stream, and its only subject unless the setup lists others. */
export const STREAM = 'bench'
const CONSUMER = 'reader'
const CLUSTER_ATTEMPTS = 10
const ELECTION_TIMEOUT_MS = 15_000

export interface StreamSetup {
  /** Whether the servers sync before they acknowledge. */
  readonly sync: boolean
  readonly stream: Partial<StreamConfig>
  readonly consumer: Partial<ConsumerConfig>
  readonly consume: ConsumeOptions
}

/** Each client connects to the server that leads its part, which saves a hop. */
export async function consumeStream(setup: StreamSetup): Promise<Receiver> {
  const { servers, leaders } = await startCluster(setup)
  const connection = await connectNats(addressOf(leaders.consumer))
  const consumer = await jetstream(connection, { timeout: 30_000 }).consumers.get(STREAM, CONSUMER)
  const messages = await consumer.consume(setup.consume)
  return {
    address: addressOf(leaders.stream),
    processes: servers.map(({ pid }) => pid),
    async committed() {
      await poll('the acknowledgements', async () => {
        const { num_pending, num_ack_pending } = await consumer.info()
        return num_pending + num_ack_pending === 0
      })
    },
    async close() {
      await messages.close()
      await connection.close()
      for (const { stop } of servers) stop()
    }
  }
}

/**
 * Some new clusters keep answering "no suitable peers", apparently when they elect a leader before all routes are up.
 * Such a cluster is replaced before anything is measured.
 */
async function startCluster(
  setup: StreamSetup,
  attempt = 1
): Promise<{ servers: RunningBroker[]; leaders: { stream: number; consumer: number } }> {
  const servers = await startNatsCluster(setup)
  try {
    return { servers, leaders: await createStream(servers[0]!.port, setup) }
  } catch (error) {
    for (const { stop } of servers) stop()
    if (attempt === CLUSTER_ATTEMPTS) throw error
    console.error(`JetStream did not form a cluster, so another one is started: ${error}`)
    return startCluster(setup, attempt + 1)
  }
}

const addressOf = (port: number): string => JSON.stringify({ port })

/** Resolves with the ports of the stream's and the consumer's leaders. */
async function createStream(port: number, setup: StreamSetup): Promise<{ stream: number; consumer: number }> {
  const connection = await connectNats(addressOf(port))
  const { streams, consumers } = await jetstreamManager(connection, { checkAPI: false, timeout: 2_000 })
  // The calls are idempotent, and fail until the cluster has elected its leaders.
  const leaderOf = async (what: string, add: () => Promise<{ cluster?: { leader?: string } }>): Promise<number> => {
    let failure: unknown
    const check = async () => (await add().catch((error) => void (failure = error)))?.cluster?.leader
    const name = await poll(what, check, { interval: 100, timeout: ELECTION_TIMEOUT_MS }).catch((error) =>
      Promise.reject(failure ?? error)
    )
    return Number(name)
  }
  const stream = await leaderOf("the stream's leader", () =>
    streams.add({ subjects: [STREAM], ...setup.stream, name: STREAM, storage: StorageType.File, num_replicas: 3 })
  )
  const consumer = await leaderOf("the consumer's leader", () =>
    consumers.add(STREAM, { ...setup.consumer, durable_name: CONSUMER })
  )
  await connection.close()
  return { stream, consumer }
}
