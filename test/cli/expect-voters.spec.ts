import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { Phoenix, within } from './phoenix.ts'

describe('phoenix start --expect-voters [fast]', function () {
  this.timeout(200_000)

  it('forms a control plane with a program, which phoenix consensus shows and a plain node uses [slow]', async () => {
    await using folder = await temporaryFolder()
    await using stack = new AsyncDisposableStack()
    const data = (name: string): string => join(folder.path, name)
    const shown = async (command: string): Promise<string> => (await within([command, '--data', data('a')])).stdout
    const a = stack.use(await createNode({ dataDir: data('a'), controlPlane: { expect: 2 } }))
    assert.match(await shown('consensus'), /1 of 2 founders seen/)

    const bootstrap = String(a.multiaddrs[0])
    const flags = ['--data', 'b', '--listen', '127.0.0.1:0', '--bootstrap', bootstrap, '--expect-voters', '2']
    const b = new Phoenix(['start', ...flags], { cwd: folder.path })
    stack.defer(async () => void (await b.stop('SIGKILL')))
    const client = stack.use(await createNode({ bootstrap: [bootstrap] }))
    await client.placement.place('ledger', client.peerId, { timeout: 120_000 })
    assert.equal((await a.placement.of('ledger', { timeout: 120_000 }))?.peer, String(client.peerId))

    const c = stack.use(await createNode({ dataDir: data('c'), bootstrap: [bootstrap], controlPlane: { expect: 2 } }))
    await until('the standby to be seen', () => a.controlPlane().standbys.length === 1)
    const summary = `control plane ${a.controlPlane().id}: this node is a voter; voters 2, standbys 1\nstandby ${c.peerId}`
    assert.ok((await shown('consensus')).includes(summary))
  })

  it('refuses a count that is no number of voters', async () => {
    await using folder = await temporaryFolder()
    const { code, stderr } = await within(['start', '--data', folder.path, '--expect-voters', '0'])
    assert.notEqual(code, 0)
    assert.match(stderr, /--expect-voters/)
    assert.match(stderr, /from 1 to 64/)
  })
})
