import assert from 'node:assert/strict'
import type { SendOptions } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

interface Trial {
  kind: 'receive' | 'handle'
  workers: number
  backlog: number
  keyed?: boolean
  options?: SendOptions
}

/** Sends jobs of each priority behind a running backlog of low ones. Returns the priorities of the next starts. */
async function startsAfter({ kind, workers, backlog, keyed, options }: Trial): Promise<string[]> {
  await using kit = await jobsMesh({ workers })
  const { mesh, front } = kit
  const starts: string[] = []
  const send = (priority: SendOptions['priority'], key?: string) =>
    front.send('worker', priority, { ...REPLICATED, ...options, priority, key })
  const work = async ({ data }: { data: string }): Promise<void> => {
    starts.push(data)
    await mesh.sleep(100)
  }
  for (const node of mesh.nodes.slice(4)) await node.agent('worker', { [kind]: { work: [work, { concurrency: 1 }] } })
  await Promise.all(Array.from({ length: backlog }, (_, i) => send('low', keyed ? `k${i}` : undefined)))
  await kit.until(() => starts.length >= 3 * workers)
  await Promise.all([...Array.from({ length: 8 }, () => send('normal')), send('high'), send('critical')])
  starts.length = 0
  await kit.until(() => starts.filter((priority) => priority !== 'low').length === 10 && starts.at(-1) === 'low')
  starts.length = starts.findLastIndex((priority) => priority !== 'low') + 1
  return starts
}

describe('the priority of replicated jobs', () => {
  const trials: Record<string, Trial> = {
    'in a receive handler': { kind: 'receive', workers: 1, backlog: 30 },
    'in a handle handler': { kind: 'handle', workers: 1, backlog: 30 },
    'in a pool': { kind: 'handle', workers: 3, backlog: 60 },
    'behind more jobs than a sender has in flight [slow]': { kind: 'receive', workers: 1, backlog: 3_000 },
    'behind a long backlog of a pool [slow]': { kind: 'receive', workers: 3, backlog: 3_000 },
    'with exactly-once [slow]': { kind: 'receive', workers: 2, backlog: 60, options: { delivery: 'exactly-once' } }
  }
  for (const [title, trial] of Object.entries(trials)) {
    it(`puts low jobs last ${title}`, async () => {
      const starts = await startsAfter(trial)
      assert.ok(starts.length <= 10 + 2 * trial.workers, starts.join())
      if (trial.workers === 1)
        assert.deepEqual(starts.filter((priority) => priority !== 'low').slice(0, 3), ['critical', 'high', 'normal'])
    })
  }
})
