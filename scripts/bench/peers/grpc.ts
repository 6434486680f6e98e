/** Peer: gRPC over TLS. Messages are raw bytes, so gRPC pays nothing for Protobuf. */
import { once } from 'node:events'
import * as grpc from '@grpc/grpc-js'
import { folder } from '../harness/folder.ts'
import type { Contender } from '../harness/types.ts'
import { counter, echoes, staged } from '../workloads/load.ts'
import { type Payload, payloadOf } from '../workloads/payloads.ts'
import { generate, tokenStreams } from '../workloads/tokens.ts'
import { certificateIn } from './certificate.ts'

const ECHO = '/bench.Bench/Echo'
const TOKENS = '/bench.Bench/Tokens'

const fromText = (text: string): Buffer => Buffer.from(text)
const toText = (bytes: Buffer): string => bytes.toString()

function serializer({ encode }: Payload): (value: unknown) => Buffer {
  return (value) => {
    const bytes = encode(value)
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }
}

/** All requests share one bidirectional stream, which is faster than a unary call for each. */
export const contender: Contender = {
  async receive(job, tally) {
    const { path, remove } = folder()
    const { cert, key } = certificateIn(path)
    remove()
    const payload = payloadOf(job)
    const count = counter(job, tally)
    const server = new grpc.Server()
    const echo = (call: grpc.ServerDuplexStream<unknown, unknown>): void => {
      call.on('data', (value) => call.write(count(value)))
    }
    server.register(ECHO, echo, serializer(payload), payload.decode, 'bidi')
    const tokens = async (call: grpc.ServerWritableStream<string, string>): Promise<void> => {
      for await (const token of generate(Number(call.request), tally)) {
        if (!call.write(token)) await once(call, 'drain')
      }
      call.end()
    }
    server.register(TOKENS, tokens, fromText, toText, 'serverStream')
    const pair = { cert_chain: Buffer.from(cert), private_key: Buffer.from(key) }
    const port = await new Promise<number>((resolve, reject) => {
      const credentials = grpc.ServerCredentials.createSsl(null, [pair])
      server.bindAsync('127.0.0.1:0', credentials, (error, bound) => (error ? reject(error) : resolve(bound)))
    })
    return { address: JSON.stringify({ port, cert }), close: async () => server.forceShutdown() }
  },

  async connect(job, address, tally) {
    const { port, cert } = JSON.parse(address) as { port: number; cert: string }
    const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createSsl(Buffer.from(cert)), {
      'grpc.ssl_target_name_override': 'localhost',
      'grpc.enable_http_proxy': 0,
      'grpc.enable_channelz': 0,
      'grpc.enable_retries': 0
    })
    const close = async (): Promise<void> => client.close()
    if (job.pattern === 'tokens') {
      const run = tokenStreams(job, tally, async (count, onToken) => {
        await once(client.makeServerStreamRequest(TOKENS, fromText, toText, String(count)).on('data', onToken), 'end')
      })
      return { run, close }
    }
    const payload = payloadOf(job)
    const stream = client.makeBidiStreamRequest(ECHO, serializer(payload), payload.decode)
    const waiting: ((reply: unknown) => void)[] = []
    stream.on('data', (reply) => waiting.shift()!(reply))
    // Closing either end cancels the stream. A failure during a run leaves requests unanswered and fails it.
    stream.on('error', () => {})
    const call = (value: unknown): Promise<unknown> =>
      new Promise((resolve) => {
        waiting.push(resolve)
        stream.write(value)
      })
    return { run: echoes(job, tally, staged(job, call)), close }
  }
}
