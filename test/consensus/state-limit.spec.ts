import assert from 'node:assert/strict'
import { MAX_SNAPSHOT_BYTES } from '../../protocols/raft/constants.ts'
import { PendingRequest } from '../../src/consensus/client/pending-request.ts'
import type { Node, Receiver, StateChange } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveSimulatedConfig } from '../../src/testing/node-config.ts'
import { World } from '../../src/testing/world.ts'

const LIMIT = 100_000
const VALUE = new Uint8Array(10_000)

describe('consensus: the size limit of the state', () => {
  let world: World
  let node: Node

  beforeEach(async () => {
    world = new World({})
    const platform = { ...(await world.place('voter')), replicaOptions: { maxSnapshotBytes: LIMIT } }
    node = await run(assemble(resolveSimulatedConfig({ name: 'voter' }, false), platform))
  })
  afterEach(() => run(node.stop({ drain: false })))

  function run<T>(promise: Promise<T>): Promise<T> {
    return world.time.run(promise, 60_000)
  }

  /** Writes until the group refuses, which must happen soon after the limit. Returns the stored keys. */
  async function fill(write: (key: string) => Promise<unknown>): Promise<string[]> {
    const keys: string[] = []
    const writeAll = async (): Promise<void> => {
      while (keys.length * VALUE.length < 1.5 * LIMIT) {
        await write(`key-${keys.length}`)
        keys.push(`key-${keys.length}`)
      }
    }
    await assert.rejects(run(writeAll()), { code: 'ERR_LIMIT', message: /Delete data/ })
    assert(keys.length * VALUE.length >= LIMIT)
    return keys
  }

  it('refuses writes, but not reads, locks or deletions, until the state fits again', async () => {
    const group = await run(node.consensus('config', { voters: [node.peerId] }))
    const keys = await fill((key) => group.propose(key, VALUE))
    await assert.rejects(run(group.compareAndSet('other', undefined, 1)), { code: 'ERR_LIMIT' })
    assert.deepEqual(await run(group.read(keys.at(-1)!)), VALUE)
    await run((await run(group.lock('cleanup'))).release())
    await world.time.advance(11_000)
    await assert.rejects(run(group.propose('other', 1)), { code: 'ERR_LIMIT' })

    for (const key of keys.slice(5)) await run(group.propose(key, undefined))
    await world.time.advance(11_000)
    await run(group.propose('other', 1))
    assert.deepEqual(await run(group.read(keys[0]!)), VALUE)
  })

  it('applies to the state of a coordinated agent', async () => {
    const group = await run(node.consensus('agents', { voters: [node.peerId] }))
    const receive: Receiver = ({ data }, ctx) => ctx.commit([data])
    const ledger = await run(node.agent('ledger', { coordinated: { group }, receive }))
    const commit = (change: StateChange): Promise<unknown> =>
      ledger.send('ledger', change, { delivery: 'exactly-once', maxRetries: 0 }).catch((error) => {
        throw error.cause
      })
    const keys = await fill((key) => commit({ type: 'put', key, value: VALUE }))
    for (const key of keys) await run(commit({ type: 'delete', key }))
    await world.time.advance(11_000)
    await run(commit({ type: 'put', key: 'other', value: 1 }))
  })
})

describe('consensus: a response above the size limit [fast]', () => {
  it('fails its call', () => {
    const steps: unknown[] = []
    const route = { answered() {}, failed() {}, drop: () => void steps.push('dropped') }
    const owner = { answered() {}, failed: (_: unknown, error: unknown) => void steps.push(Object(error).code) }
    const request = new PendingRequest(route, 1, { op: 'index' }, owner, () => {})
    assert.equal(
      request.part({ id: 1, index: 1, term: 1, value: VALUE, rest: MAX_SNAPSHOT_BYTES }, 0, {
        parts: undefined,
        bytes: 0
      }),
      undefined
    )
    assert.deepEqual(steps, ['dropped', 'ERR_LIMIT'])
  })
})
