/**
 * Peer: token streams through a JetStream stream with three replicas, by the official client without TLS. The servers
 * acknowledge before they sync, which is their default. The follower is in this process.
 */
import { AckPolicy } from '@nats-io/jetstream'
import { watchCpu } from '../harness/cpu-by-role.ts'
import { peakMiBOf } from '../harness/other-process.ts'
import { Forked } from '../harness/process.ts'
import type { Solo } from '../harness/types.ts'
import { type Follow, followStreams } from '../workloads/streams.ts'
import { consumeStream, STREAM } from './jetstream-cluster.ts'
import { connectNats } from './nats-server.ts'
import { PREFETCH } from './nats-stream.ts'
import type { ProducerCalls, StreamRequest } from './nats-tokens-producer.ts'

const PRODUCER = new URL('./nats-tokens-producer.ts', import.meta.url)
const REQUESTS = 'writer'
const REQUEST_TIMEOUT_MS = 120_000

/** Runs `size` streams of `messages` tokens. */
export const solo: Solo = async (job, schedule) => {
  await using started = new AsyncDisposableStack()
  const readers = new Map<string, (token: string) => void>()
  // One consumer for all subjects costs less than one for each. It has the settings of the client's ordered consumer.
  const cluster = await consumeStream({
    sync: false,
    stream: { subjects: [`${STREAM}.*`] },
    consumer: { ack_policy: AckPolicy.None, num_replicas: 1, mem_storage: true },
    consume: { max_messages: PREFETCH, callback: (message) => readers.get(message.subject)!(message.string()) }
  })
  started.defer(() => cluster.close())
  const producer = new Forked<ProducerCalls>(PRODUCER)
  started.defer(() => producer.kill())
  await producer.calls.start(cluster.address, REQUESTS)
  const connection = await connectNats(cluster.address)
  started.defer(() => connection.close())
  const servers = [...cluster.processes!]
  const pids = [...servers, producer.pid]

  const follow: Follow = async (count, onToken) => {
    const request: StreamRequest = { subject: `${STREAM}.${readers.size}`, count }
    const ended = Promise.withResolvers<void>()
    readers.set(request.subject, (token) => {
      try {
        if (token === '') ended.resolve()
        else onToken(token)
      } catch (error) {
        ended.reject(error)
      }
    })
    const stored = connection.request(REQUESTS, JSON.stringify(request), { timeout: REQUEST_TIMEOUT_MS })
    await Promise.all([stored, ended.promise])
  }

  await followStreams(follow, job.size, job.warmUp)
  const cpuPer = watchCpu({ producer: [producer.pid], servers })
  const phase = await schedule(() => followStreams(follow, job.size, job.messages, pids))
  const peakMiB = pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0)
  return { ...phase, peakMiB, extra: { ...phase.extra, ...cpuPer(phase.messages) } }
}
