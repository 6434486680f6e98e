import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode, type KeyValueGroup, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { Phoenix, within } from './phoenix.ts'

const GROUP = 'control-plane'
const WAIT = { timeout: 120_000 }

describe('phoenix consensus replace [slow]', function () {
  this.timeout(400_000)

  it('replaces two killed voters in turn, and the nodes restart with old or new settings', async () => {
    await using folder = await temporaryFolder()
    await using stack = new AsyncDisposableStack()
    const data = (name: string): string => join(folder.path, name)
    const json = async (name: string, ...args: string[]) => {
      const { code, stdout, stderr } = await within([...args, '--data', data(name), '--json'])
      assert.equal(code, 0, stderr)
      return JSON.parse(stdout)
    }
    const ids: Record<string, string> = {}
    for (const name of 'abcde') ids[name] = (await json(name, 'keys', 'generate')).peerId
    const peers = (names: string): string[] => [...names].map((name) => ids[name]!)

    /** Node "a" belongs to a program. The others are processes of `phoenix start`. */
    let program: Node
    const startProgram = async (voters: string): Promise<KeyValueGroup> => {
      program = stack.use(await createNode({ dataDir: data('a'), controlPlane: { voters: peers(voters) } }))
      return program.consensus(GROUP, { voters: peers(voters) })
    }
    const start = async (name: string, voters: string): Promise<Phoenix> => {
      const flags = ['--data', name, '--listen', '127.0.0.1:0', '--bootstrap', String(program.multiaddrs[0])]
      const voterFlags = peers(voters).flatMap((peer) => ['--voter', peer])
      const node = new Phoenix(['start', ...flags, ...voterFlags], { cwd: folder.path })
      stack.defer(async () => void (await node.stop('SIGKILL')))
      await node.printed(/talk to it/)
      return node
    }
    /** A starved node can miss the leader's deadlines, and the command is meant to be repeated then. */
    const replace = (on: string, old: string, next: string): Promise<void> =>
      until(`${on} to replace ${old}`, async () => {
        const { code, stderr } = await within(['consensus', 'replace', GROUP, ...peers(old + next), '--data', data(on)])
        if (code !== 0) assert.match(stderr, /^ERR_(PEER_UNREACHABLE|NO_QUORUM|TIMEOUT)/)
        return code === 0
      })

    let group = await startProgram('abc')
    const [b, c, d] = await Promise.all([start('b', 'abc'), start('c', 'abc'), start('d', 'abc')])
    await group.propose('x', 1, WAIT)
    await c.stop('SIGKILL')
    await replace('b', 'c', 'd')
    await b.stop('SIGKILL')
    await group.propose('x', 2, WAIT)

    const e = await start('e', 'ade')
    await replace('a', 'b', 'e')
    const again = await json('e', 'consensus', 'replace', GROUP, ...peers('be'))
    assert.deepEqual(again, { group: GROUP, voters: peers('ade'), learners: [], changed: false })

    await Promise.all([program!.stop(), d.stop('SIGKILL'), e.stop('SIGTERM')])
    group = await startProgram('abd')
    await Promise.all([start('d', 'ade'), start('e', 'abc')])
    assert.equal(await group.read('x', WAIT), 2)
    for (const name of 'ade') assert.deepEqual((await json(name, 'consensus', 'status'))[0].voters, peers('ade'))
  })
})
