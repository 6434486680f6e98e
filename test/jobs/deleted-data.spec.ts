/** Checks "When deleted data leaves the disk" in docs/job-reference.md, on real folders with the default thresholds. */

import assert from 'node:assert/strict'
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import type { Node, NodeOptions } from '../../src/index.ts'
import { BLOCK_SLOTS } from '../../src/jobs/replica/prefix-block.ts'
import { within } from '../cli/phoenix.ts'
import { numbers } from '../kit/numbers.ts'
import { restartableNodes } from '../kit/restartable-nodes.ts'
import { until } from '../kit/until.ts'
import { REPLICATED } from './kit.ts'

const FILLER = new Uint8Array(8_000_000)
const MAX_FILLERS = 16
const PARTS = ['id', 'data', 'step', 'progress', 'result'].map((part) => `secret-${part}`)

describe("deleted jobs on a voter's disk [slow]", () => {
  const { dataDir, life, end } = restartableNodes()
  const soleVoter = (options?: NodeOptions) => life('a', [], { controlPlane: { expect: 1 }, ...options })

  /** Returns the markers that occur in a voter's folder. */
  async function found(name: string, markers = PARTS): Promise<string[]> {
    try {
      const entries = await readdir(dataDir(name), { recursive: true, withFileTypes: true })
      const paths = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
      const files = await Promise.all(paths.map((path) => readFile(path)))
      return markers.filter((marker) => files.some((file) => file.includes(marker)))
    } catch (error) {
      // Compaction has deleted a file, and may have moved its values to one that was already read.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return found(name, markers)
      throw error
    }
  }

  async function backedUp(node: Node): Promise<string[]> {
    await node.backup(dataDir('backup.tar.gz'))
    const archive = gunzipSync(await readFile(dataDir('backup.tar.gz')))
    return PARTS.filter((marker) => archive.includes(marker))
  }

  async function runSecretJob(node: Node): Promise<void> {
    const worker = await node.agent('worker', {
      receive: async (_, ctx) => {
        await ctx.step('read', () => 'secret-step')
        await ctx.progress('secret-progress')
        return 'secret-result'
      }
    })
    await worker.send('worker', 'secret-data', { ...REPLICATED, id: 'secret-id' })
    // A short retention may delete the record before it is read.
    await until('the job to succeed', async () =>
      ['succeeded', undefined].includes((await node.jobs.get('worker', 'secret-id'))?.state)
    )
  }

  async function discard(node: Node, filter: { agent: string }): Promise<void> {
    await node.jobs.cancelAll(filter)
    assert.ok((await node.jobs.purge(filter)) > 0)
  }

  /** The documented procedure, through the calls behind its commands. */
  async function fillUntilGone(node: Node, markers: string[], names = ['a']): Promise<void> {
    await using sender = await node.agent('operator')
    const remaining = async () => (await Promise.all(names.map((name) => found(name, markers)))).flat()
    for (let count = 0; (await remaining()).length > 0; count++) {
      assert.ok(count < MAX_FILLERS, `${markers} outlasted ${count} filler jobs`)
      await sender.send('filler', FILLER, REPLICATED)
      await discard(node, { agent: 'filler' })
    }
  }

  it('outlast a restart and reach backups', async () => {
    let node = await soleVoter()
    await runSecretJob(node)
    assert.equal(await node.jobs.purge({ agent: 'worker' }), 1)
    await end(node)
    node = await soleVoter()
    assert.deepEqual(await node.jobs.counts(), [])
    assert.match((await within(['consensus', 'snapshot', 'jobs', '--data', dataDir('a')])).stderr, /manages itself/)
    assert.deepEqual(await found('a'), PARTS)
    assert.deepEqual(await backedUp(node), PARTS)
  })

  it('outlast their retention', async () => {
    const node = await soleVoter({ limits: { jobRetention: 1_000 } })
    await runSecretJob(node)
    await until('the record to expire', async () => (await node.jobs.get('worker', 'secret-id')) === undefined)
    assert.deepEqual(await found('a'), PARTS)
  })

  it('are copied to an emptied voter, and leave all voters after filler jobs', async () => {
    const options = { controlPlane: { expect: 3 } }
    const a = await life('a', [], options)
    const b = await life('b', [a], options)
    const c = await life('c', [a, b], options)
    await runSecretJob(a)
    assert.equal(await a.jobs.purge({ agent: 'worker' }), 1)
    await end(c)
    for (const folder of ['store', 'groups']) await rm(join(dataDir('c'), folder), { recursive: true })
    await life('c', [a, b], options)
    for (const name of ['a', 'b', 'c'])
      await until(`${name} to have the purged job`, async () => (await found(name)).length === PARTS.length)
    await fillUntilGone(a, PARTS, ['a', 'b', 'c'])
  })

  it('stay in a shared commit and in the index of ids, until their neighbours are deleted', async () => {
    const node = await soleVoter()
    const front = await node.agent('front')
    const submit = (agent: string, id: string, data = '') => front.send(agent, data, { ...REPLICATED, id })
    // The index keeps as much of an id as tells it from the others.
    for (const id of ['secret-id-1', 'secret-id-2']) await submit('deleted', id, 'secret-alone')
    await Promise.all([submit('deleted', 'shared', 'secret-shared'), submit('neighbour', 'neighbour')])
    await Promise.all(numbers(BLOCK_SLOTS - 4).map((i) => submit(i % 2 ? 'neighbour' : 'kept', `${i}`)))
    await discard(node, { agent: 'deleted' })
    await fillUntilGone(node, ['secret-alone'])
    const pinned = ['secret-shared', 'secret-id']
    assert.deepEqual(await found('a', pinned), pinned)

    await discard(node, { agent: 'neighbour' })
    await fillUntilGone(node, pinned)
  })
})
