/** Fills three voters' file systems in bursts and drains them. Run it in a mount namespace, with an empty folder. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { createNode, type MeshError, type Node } from '../../src/index.ts'
import { until } from '../kit/until.ts'

const DISK_BYTES = 32 * 2 ** 20
const REPLICATED = { durable: 'replicated' } as const
const POSITION = { ...REPLICATED, name: 'audit' } as const
const data = randomBytes(2 ** 18)

const nodes: Node[] = []
const failures: unknown[] = []

async function start(options: Parameters<typeof createNode>[0]): Promise<Node> {
  const bootstrap = nodes.flatMap(({ multiaddrs }) => multiaddrs.map(String))
  const node = await createNode({ ...options, listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap, logger: false })
  nodes.push(node)
  void (async () => {
    for await (const event of node.events()) if (/^(consensus|snapshot)-failed/.test(event.kind)) failures.push(event)
  })()
  return node
}

/** Sends until the leader refuses, and returns how many it has stored. */
async function fill(send: () => Promise<unknown>): Promise<number> {
  let stored = 0
  const lane = async (): Promise<void> => {
    for (; ; stored++) await send()
  }
  const isExplained = ({ code, message }: MeshError): boolean => code === 'ERR_QUEUE_FULL' && /disks/.test(message)
  await Promise.all(Array.from({ length: 32 }, () => assert.rejects(lane, isExplained)))
  assert.ok(stored * data.length > DISK_BYTES / 4, `stored only ${stored}`)
  return stored
}

for (const name of ['a', 'b', 'c']) {
  const dataDir = join(process.argv[2]!, name)
  mkdirSync(dataDir)
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES},mode=700`, 'none', dataDir])
  await start({ dataDir, controlPlane: { expect: 3 } })
}
const client = await start({})
const front = await client.agent('front')
await client.jobs.counts({ timeout: 60_000 })
const position = front.subscribe('orders', POSITION)
await position.ready
await position.close()

const jobs = await fill(() => front.send('worker', data, REPLICATED))
const ran = new Set<string>()
await client.agent('worker', {
  receive: ({ id }) => {
    ran.add(id)
    return data
  }
})
await until('the jobs', async () => (await client.jobs.counts()).every((count) => count.waiting + count.running === 0))
assert.equal(ran.size, jobs)

let unread = await fill(() => front.publish('orders', data, REPLICATED))
const subscription = front.subscribe('orders', POSITION)
for await (const _ of subscription) if (--unread === 0) break
await subscription.unsubscribe()

// The size of a whole disk passes through once nothing holds it back.
for (let sent = 0; sent < DISK_BYTES / 2; sent += data.length)
  await Promise.all([front.publish('orders', data, REPLICATED), (await front.send('worker', data, REPLICATED)).settled])
assert.deepEqual(failures, [])
await Promise.all(nodes.map((node) => node.stop({ drain: false })))
