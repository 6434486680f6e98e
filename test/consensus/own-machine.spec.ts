import assert from 'node:assert/strict'
import type { MachineGroup, StateMachine } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

/** Counts commands and returns its live state. A string as a command or query is thrown as an error code. */
class Tally implements StateMachine {
  readonly #state = { commands: 0 }

  apply(command: unknown): unknown {
    this.#state.commands++
    return this.query(command)
  }

  query(question: unknown): unknown {
    if (typeof question === 'string') throw Object.assign(new Error('refused'), { code: question })
    return this.#state
  }

  snapshot(): unknown {
    return this.#state
  }

  restore(): void {
    throw new Error('unknown format 2')
  }
}

describe("consensus: an application's state machine", () => {
  let mesh: Mesh
  let client: MachineGroup

  beforeEach(async () => {
    mesh = await createMesh({ nodes: 2, disks: true })
    await open(0)
    client = await open(1)
  })
  afterEach(() => mesh.stop())

  function open(i: number): Promise<MachineGroup> {
    return mesh.nodes[i]!.consensus('tally', { voters: [mesh.nodes[0]!.peerId], machine: new Tally() })
  }

  it('returns each result as it was when its command was applied', async () => {
    const replies = await Promise.all([1, 2, 3].map((command) => client.propose(command)))
    assert.deepEqual(
      replies.map(({ result }) => result.commands),
      [1, 2, 3]
    )
  })

  it('has its log compacted when its results are large', async () => {
    const machine = { apply: () => new Uint8Array(2 ** 20), query() {}, snapshot: () => 0, restore() {} }
    const group = await mesh.nodes[0]!.consensus('large', { voters: [mesh.nodes[0]!.peerId], machine })
    for (let i = 0; i < 40; i++) await group.propose(i)
    const changes = group.watch({ from: 0 })
    assert.equal((await changes.next()).value.kind, 'snapshot')
    await changes.return!()
  })

  it('is not called again after it throws a code of the protocol', async () => {
    await assert.rejects(client.propose('ERR_SESSION_EXPIRED'), {
      code: 'ERR_HANDLER',
      message: 'ERR_SESSION_EXPIRED: refused'
    })
    await assert.rejects(client.read('ERR_QUEUE_FULL'), { code: 'ERR_HANDLER', message: 'ERR_QUEUE_FULL: refused' })
    await assert.rejects(client.propose('ERR_QUEUE_FULL'), { code: 'ERR_QUEUE_FULL' })
    assert.deepEqual(await client.read(0), { commands: 2 })
  })

  it('explains why it rejects a snapshot', async () => {
    await client.propose(1)
    await client.snapshot()
    await mesh.restart(0)
    await assert.rejects(open(0), { code: 'ERR_CORRUPT', message: /unknown format 2/ })
  })
})
