/** Host script for streams that outlive their connections. */
import { createHash, randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Agent, Node } from '../../src/index.ts'

const TOKEN_PAUSE_MS = 50
const PART_BYTES = 250_000
const TIMEOUT_MS = 480_000

/** What a host has sent or received. */
export interface Totals {
  tokens: number[]
  bytes: number
  digest: string
}

let agent: Agent
let isFinishing = false
let bytes = 0
const tokens: number[] = []
const file = createHash('sha256')
const runs: string[] = []
/** When the latest part of each stream arrived, in wall-clock ms. */
const arrivedAt = { tokens: 0, file: 0 }

function count(part: Uint8Array): Uint8Array {
  bytes += part.length
  file.update(part)
  return part
}

export async function serve(node: Node): Promise<void> {
  agent = await node.agent(node.name, {
    handle: {
      ping: () => 'pong',
      async *tokens() {
        runs.push('tokens')
        while (!isFinishing) yield await sleep(TOKEN_PAUSE_MS, tokens.push(tokens.length) - 1)
      },
      async *file({ data: size }) {
        runs.push('file')
        while (bytes < size) {
          // The file must outlast the outages, however long a busy machine takes for them.
          if (bytes > 0.8 * size && !isFinishing) await sleep(500)
          yield count(randomBytes(PART_BYTES))
        }
      }
    }
  })
}

/** Resolves with the transport of a request that was answered. */
export async function wayTo(node: Node, name: string): Promise<string | undefined> {
  const reply = await agent.request(name, null, { type: 'ping' }).catch(() => undefined)
  return reply && node.peers().find((peer) => peer.name === name)?.transport
}

export async function download(_: Node, from: string, size: number): Promise<void> {
  const read = async <Part>(type: keyof typeof arrivedAt, take: (part: Part) => unknown): Promise<void> => {
    for await (const { data } of agent.stream(from, size, { type, timeout: TIMEOUT_MS })) {
      arrivedAt[type] = Date.now()
      take(data)
    }
  }
  await Promise.all([read('tokens', (token: number) => tokens.push(token)), read('file', count)])
}

export function latestArrivals(): typeof arrivedAt {
  return arrivedAt
}

export function finish(): void {
  isFinishing = true
}

export function totals(): Totals {
  return { tokens, bytes, digest: file.copy().digest('hex') }
}

export function handlerRuns(): string[] {
  return runs.toSorted()
}
