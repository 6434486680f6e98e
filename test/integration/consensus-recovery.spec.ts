import assert from 'node:assert/strict'
import { chmod, cp, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { makeIdentity } from '../../src/cli/identity.ts'
import { createNode, type KeyValueGroup, type Node } from '../../src/index.ts'
import { Phoenix, within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { until } from '../kit/until.ts'

const WAIT = { timeout: 60_000 }
const EVENTUAL = { consistency: 'eventual' } as const

describe('consensus recovery with real sockets and folders [slow]', function () {
  this.timeout(300_000)
  const nodes = new Map<number, Node>()
  const groups: KeyValueGroup[] = []
  let root: Awaited<ReturnType<typeof temporaryFolder>>
  let voters: string[]

  const folder = (i: number): string => join(root.path, String(i))
  const addresses = (): string[] => [...nodes.values()].map((node) => String(node.multiaddrs[0]))

  async function start(i: number, bootstrap = addresses(), name = 'config'): Promise<KeyValueGroup> {
    const node = await createNode({ dataDir: folder(i), listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap })
    nodes.set(i, node)
    groups[i] = await node.consensus(name, { voters })
    return groups[i]
  }

  async function stop(...indexes: number[]): Promise<void> {
    for (const i of indexes) {
      await nodes.get(i)!.stop()
      nodes.delete(i)
    }
  }

  /** The recovery commands of the manual, aimed at the first node's folder and this test's group. */
  function documented(): string[][] {
    return fences(readRepositoryFile('docs/operations.md'))
      .filter(({ text }) => text.trim().startsWith('phoenix consensus recover'))
      .map(({ text }) =>
        text
          .trim()
          .split(' ')
          .slice(1)
          .map((word) => ({ './data': folder(0), 'control-plane': 'config' })[word] ?? word)
      )
  }

  async function succeed(args: string[]): Promise<string> {
    const { code, stdout, stderr } = await within(args)
    assert.equal(code, 0, stderr)
    return stdout
  }

  beforeEach(async () => {
    root = await temporaryFolder()
    voters = await Promise.all([0, 1, 2].map(async (i) => (await makeIdentity(folder(i))).peerId))
  })

  afterEach(async () => {
    await stop(...nodes.keys())
    await root[Symbol.asyncDispose]()
  })

  it('follows the manual, fences a running majority, and grows again', async () => {
    const [dryRun, recover] = documented() as [string[], string[]]
    for (const i of [0, 1, 2]) await start(i)
    await groups[0]!.propose('key', 'kept', WAIT)
    await until('the survivor has the write', async () => (await groups[0]!.read('key', EVENTUAL)) === 'kept')
    assert.match((await within(recover)).stderr, /ERR_CONFIG/, 'the node is running')
    await stop(0)
    await groups[1]!.propose('key', 'lost', WAIT)
    const { token } = await groups[1]!.lock('door', WAIT)

    assert.match(await succeed(dryRun), new RegExp(`to fence +${voters[1]}`))
    assert.equal((await within(recover.filter((word) => word !== '--yes'))).code, 2)
    assert.match((await within(recover.with(2, 'typo'))).stderr, /ERR_NO_CONSENSUS/)
    assert.deepEqual((await start(0, [])).status().voters, voters, 'nothing was changed')
    await stop(0)
    assert.deepEqual(JSON.parse(await succeed([...recover, '--json'])).removed, voters.slice(1))

    const survivor = await start(0)
    assert.equal(await survivor.read('key', WAIT), 'kept')
    assert.ok((await survivor.lock('door', WAIT)).token > token)
    assert.deepEqual(survivor.status().voters, [voters[0]])
    await until('both are fenced', () => [1, 2].every((i) => groups[i]!.status().role === 'client'))
    assert.equal(await groups[1]!.read('key', WAIT), 'kept')

    // One former member is restarted and added back, together with a new node.
    await stop(1, 2)
    await start(1)
    await start(3)
    await until('the restarted member is fenced', () => groups[1]!.status().recovery === 'fenced')
    await survivor.changeVoters(
      [...nodes.values()].map(({ peerId }) => peerId),
      WAIT
    )
    await stop(0)
    assert.equal(await groups[3]!.compareAndSet('key', 'kept', 'new', WAIT), true)
    assert.equal(await groups[1]!.read('key', WAIT), 'new')
  })

  it('keeps a restored voter from electing a leader that lacks an acknowledged write', async () => {
    const archive = join(root.path, 'backup')
    for (const i of [0, 1, 2]) await start(i)
    await groups[0]!.propose('key', 'old', WAIT)
    await groups[2]!.read('key', WAIT)
    await stop(2)
    await succeed(['data', 'backup', archive, '--data', folder(0)])
    await groups[0]!.propose('key', 'new', WAIT)
    await stop(0, 1)
    await succeed(['data', 'restore', archive, '--data', folder(3)])
    const restored = await start(3)
    await start(2)
    await assert.rejects(restored.read('key', { timeout: 3_000 }), { code: 'ERR_NO_QUORUM', message: /older copy/ })
    // Only this node can win, because only it has the write.
    await start(1)
    await until('it votes again', () => restored.status().recovery === undefined)
    await stop(1)
    assert.equal(await restored.read('key', WAIT), 'new')
  })

  it('keeps a voter with only its key from voting', async () => {
    for (const i of [0, 1, 2]) await start(i)
    await groups[0]!.propose('key', 'old', WAIT)
    await until('the second voter knows the store of the third', async () => {
      const { role, progress } = groups[1]!.status()
      if (role !== 'leader') await groups[1]!.transferLeadership(voters[1], WAIT).catch(() => {})
      return progress.some(({ peer, match }) => peer === voters[2] && match > 0)
    })
    await stop(1)
    await groups[0]!.propose('key', 'new', WAIT)
    await stop(0, 2)
    for (const name of await readdir(folder(2)))
      if (name !== 'identity.key') await rm(join(folder(2), name), { recursive: true })
    await start(1)
    const emptied = await start(2)
    await until('it abstains', () => emptied.status().recovery === 'restored')
    await assert.rejects(groups[1]!.read('key', { timeout: 3_000 }), { code: 'ERR_NO_QUORUM' })
    await start(0)
    await until('it votes again', () => emptied.status().recovery === undefined)
    await stop(0)
    assert.equal(await emptied.read('key', WAIT), 'new')
  })

  describe('after a plain copy of the folder', () => {
    const copy = (from: number, to: number) =>
      cp(folder(from), folder(to), { recursive: true, preserveTimestamps: true })

    beforeEach(async function () {
      if ((await stat(root.path)).birthtimeMs === 0) this.skip()
    })

    it('keeps the voter from electing a leader that lacks an acknowledged write', async () => {
      for (const i of [0, 1, 2]) await start(i)
      await groups[0]!.propose('key', 'old', WAIT)
      await Promise.all(groups.slice(0, 3).map((group) => group.read('key', WAIT)))
      await stop(2, 0)
      await copy(0, 3)
      await (await start(0)).propose('key', 'new', WAIT)
      await stop(0, 1)
      assert.equal((await start(3)).status().recovery, 'restored')
      await stop(3)
      const restored = await start(3)
      assert.equal(restored.status().recovery, 'restored', 'a restart does not clear it')
      await start(2)
      await start(1)
      await until('it votes again', () => restored.status().recovery === undefined)
      assert.equal(await restored.read('key', WAIT), 'new')
    })

    it('continues by itself when two of three voters have moved', async () => {
      for (const i of [0, 1, 2]) await start(i)
      await groups[0]!.propose('key', 'kept', WAIT)
      await stop(1, 2)
      for (const i of [1, 2]) await copy(i, i + 2)
      for (const i of [3, 4]) await start(i)
      assert.equal(await groups[3]!.compareAndSet('key', 'kept', 'new', WAIT), true)
      await until('both vote again', () => [3, 4].every((i) => groups[i]!.status().recovery === undefined))
    })

    it('keeps the tokens of a single voter rising, and takes a renamed folder for the original', async () => {
      voters = voters.slice(0, 1)
      const nextToken = async (i: number): Promise<number> => {
        const { token } = await (await start(i)).lock('door', WAIT)
        await stop(i)
        return token
      }
      await nextToken(0)
      await copy(0, 3)
      await rename(folder(0), folder(4))
      for (const path of await readdir(folder(4), { recursive: true })) await chmod(join(folder(4), path), 0o700)
      const latest = await nextToken(4)
      assert.ok(latest < 100, 'no new epoch')
      assert.ok((await nextToken(3)) > latest)
    })
  })

  it('serves applied state without a majority after kill -9', async () => {
    const group = await start(1, [], 'control-plane')
    await writeFile(
      join(root.path, 'phoenix.json'),
      JSON.stringify({ controlPlane: { voters }, bootstrap: addresses() })
    )
    const args = ['start', '--config', 'phoenix.json', '--data', folder(0), '--listen', '/ip4/127.0.0.1/tcp/0']
    const victim = new Phoenix(args, { cwd: root.path })
    try {
      await group.propose('key', 'first', WAIT)
      if (group.status().role === 'leader') await group.transferLeadership(voters[0], WAIT)
      await group.propose('key', 'last', WAIT)
      await stop(1)
      const status = ['consensus', 'status', '--data', folder(0), '--json']
      await until('the leader misses its majority', async () => JSON.parse(await succeed(status))[0].role !== 'leader')
    } finally {
      await victim.stop('SIGKILL')
    }
    assert.equal(await (await start(0, [], 'control-plane')).read('key', EVENTUAL), 'last')
  })
})
