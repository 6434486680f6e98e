import assert from 'node:assert/strict'
import { consensus } from '../../../src/cli/checks/consensus.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { serveControl } from '../../../src/system/control/server.ts'
import { temporaryFolder } from '../../kit/folder.ts'

const signal = new AbortController().signal

describe('doctor: consensus check', () => {
  it('warns of each state in which the running node cannot vote or write', async () => {
    await using folder = await temporaryFolder()
    const config = resolveConfig({ dataDir: folder.path })
    assert.deepEqual(await consensus(config, signal), [])
    const cases: [status: object, expected: RegExp][] = [
      [{ role: 'follower', leader: 'peer', applied: 7 }, /^ok group "g": follower, applied index 7/],
      [{ role: 'client' }, /^ok group "g": client/],
      [{ role: 'candidate' }, /^warning .*no leader.*consensus members/],
      [{ role: 'follower', leader: 'peer', recovery: 'restored' }, /^warning .*restored.*stop no other voter/],
      [{ role: 'client', leader: 'peer', recovery: 'fenced' }, /^warning .*fenced.*consensus add/],
      [{ role: 'client', ended: { code: 'ERR_STORAGE', message: 'full' } }, /^warning .*out of service.*full.*free/],
      [{ role: 'client', ended: { code: 'ERR_CORRUPT', message: 'bad' } }, /^warning .*out of service.*data verify/]
    ]
    const groups = cases.map(([status]) => ({ group: 'g', ...status }))
    await using _server = await serveControl(folder.path, { consensus: () => groups })
    const findings = await consensus(config, signal)
    for (const [i, [, expected]] of cases.entries()) {
      const { status, found, remedy } = findings[i]!
      assert.match(`${status} ${found} ${remedy}`, expected)
    }
  })
})
