/**
 * The program of each voter in `cluster.spec.ts`. It runs the source tree that it is given, and prints each effect as
 * a line. With `interrupts`, its handlers hold the late work until SIGTERM stops it.
 */

import { importFrom } from '../../scripts/upgrade/fixtures.ts'
import type { NodeOptions } from '../../src/index.ts'
import { until } from '../kit/until.ts'

export interface VoterSettings {
  root: string
  index: number
  options: NodeOptions
  /** Of each kind of job and publication, by each voter. */
  count: number
  interrupts: boolean
}

const REPLICATED = { durable: 'replicated', timeout: 120_000 } as const
const { root, index, options, count, interrupts }: VoterSettings = JSON.parse(process.argv[2]!)

const print = (line: string): void => void process.stdout.write(`${line}\n`)

async function interruption(what: string): Promise<void> {
  if (!interrupts) return
  print(`holding ${what}`)
  await new Promise(() => {})
}

const { createNode } = await importFrom(root)
const node = await createNode(options)
process.once('SIGTERM', () => void node.stop({ timeout: 5_000 }).then(() => process.exit(0)))
process.once('disconnect', () => process.exit(1))

await node.ready({ peers: 2, timeout: REPLICATED.timeout })
const worker = await node.agent('worker')
worker.receive(
  'work',
  async ({ id, data }, ctx) => {
    const first = await ctx.step('first', () => {
      print(`${id} first`)
      return interrupts ? 'old' : 'new'
    })
    if (data === 'waiting') await ctx.waitFor('go')
    await ctx.step('second', async () => {
      if (data === 'running') await interruption(id)
      print(`${id} second`)
    })
    return first
  },
  { concurrency: 64 }
)

const reader = await node.agent(`reader-${index}`)
const readers = {
  queue: ['orders', { queue: 'billing', durable: 'replicated' }],
  replicated: ['orders', { name: `orders-${index}`, durable: 'replicated' }],
  durable: ['news', { name: 'news', durable: true, delivery: 'at-least-once', from: 'start' }]
} as const
for (const [kind, [topic, settings]] of Object.entries(readers)) {
  const name = kind === 'queue' ? kind : `${kind}-${index}`
  const handler = async ({ data }): Promise<void> => {
    if (data.startsWith('late')) await interruption(name)
    print(`${name} ${data}`)
  }
  await reader.subscribe(topic, handler, settings).ready
}
print('ready')

const front = await node.agent(`front-${index}`)
process.on('message', async (phase: string) => {
  if (phase === 'save')
    await until('the saved positions', async () =>
      (await Array.fromAsync(node.positions.list())).every(({ lag }) => lag === 0)
    )
  else await send(phase)
  print(`done ${phase}`)
})

async function send(phase: string): Promise<void> {
  for (let n = 0; n < count; n++) {
    const id = `${phase}-${index}-${n}`
    await front.publish('orders', id, REPLICATED)
    await front.publish('news', id, { durable: true })
    const kind = phase === 'early' ? 'waiting' : 'running'
    await front.send('worker', kind, { ...REPLICATED, type: 'work', id })
  }
}
