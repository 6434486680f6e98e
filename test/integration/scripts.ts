/** Host script with the commands that integration tests run in child processes. */
import { createHash } from 'node:crypto'
import type { Agent, Node } from '../../src/index.ts'

const handled: number[] = []

/** Receives numbers, each after `delay` ms. */
export async function receiver(node: Node, name: string, delay = 0, hangAfter = Infinity): Promise<void> {
  await node.agent(name, {
    receive: async ({ data }) => {
      if (delay > 0) await new Promise((resolve) => setTimeout(resolve, delay))
      if (handled.push(data) > hangAfter) await new Promise(() => {})
    }
  })
}

export function received(): number[] {
  return handled
}

/** Answers 'who' with its node's name, 'add' with a sum, and 'count' with a stream. */
export async function responder(node: Node, name: string): Promise<void> {
  await node.agent(name, {
    handle: {
      who: () => node.name,
      add: ({ data }) => data.reduce((sum: number, each: number) => sum + each, 0),
      double: ({ data }) => data * 2,
      async *count({ data }) {
        for (let i = 0; i < data; i++) yield i
      }
    }
  })
}

/** Accepts requests of any type and never answers. */
export async function abyss(node: Node, name: string): Promise<void> {
  await node.agent(name, { handle: { '*': () => new Promise(() => {}) }, receive: () => new Promise(() => {}) })
}

export async function pipeline(node: Node, id: string, stage: string, agent: string): Promise<void> {
  await node.pipeline(id, { stages: [{ name: stage, agent, timeout: 60_000 }] })
}

export function peers(node: Node): string[] {
  return node.peers().map(({ peerId }) => peerId)
}

export function agents(node: Node, name: string): string[] {
  return node.agents(name).map(({ peer }) => peer)
}

export async function ask(node: Node, name: string, type: string, data: unknown): Promise<unknown> {
  await using asker = await node.agent('asker')
  return (await asker.request(name, data, { type })).data
}

let broadcaster: Agent

/** Registering waits for the peers, so a test of a call's first moment does it beforehand. */
export async function openSender(node: Node): Promise<void> {
  broadcaster = await node.agent('broadcaster')
}

/** Sends to every instance, and returns the number of receipts. */
export async function sendToAll(_: Node, name: string): Promise<number> {
  return (await broadcaster.send(name, 0, { to: 'all' })).length
}

/** Blocks the event loop, so that no I/O or timer runs. */
export function block(_: Node, ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

let burning: NodeJS.Timeout | undefined

/** Generates about 90 % load by blocking for 45 ms of every 50. */
export function burn(node: Node, on: boolean): void {
  clearInterval(burning)
  if (on) burning = setInterval(() => block(node, 45), 50)
}

const left: string[] = []

/** Starts recording the peers that leave this node's view. */
export function watch(node: Node): void {
  void (async () => {
    for await (const event of node.events()) if (event.kind === 'peer-left') left.push(event.peer)
  })()
}

export function whoLeft(): string[] {
  return left
}

/** Stops the node and returns the duration in ms. */
export async function stop(node: Node, drain: boolean, timeout: number): Promise<number> {
  const before = performance.now()
  await node.stop({ drain, timeout })
  return performance.now() - before
}

/** Hashes a byte stream for 'digest', and answers 'ping' meanwhile. */
export async function store(node: Node, name: string): Promise<void> {
  await node.agent(name, {
    handle: {
      ping: ({ data }) => data,
      digest: async ({ data }) => {
        const hash = createHash('sha256')
        let bytes = 0
        for await (const part of data) {
          hash.update(part)
          bytes += part.length
        }
        return { bytes, sha256: hash.digest('hex') }
      }
    }
  })
}
