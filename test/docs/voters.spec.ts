import assert from 'node:assert/strict'
import { join } from 'node:path'
import { askRunningNode } from '../../src/cli/checks/running-node.ts'
import { isLocked } from '../../src/storage/folder/folder-lock.ts'
import { MAIN, within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import { Terminal } from '../kit/terminal.ts'
import { until } from '../kit/until.ts'

const SECTION = 'Name the voters by peer ID'

describe('the recipe for three voters [slow]', () => {
  needs('bash').it('starts a group, in which members and doctor show the voters that die', async function () {
    this.timeout(400_000)
    const [start, list] = fences(readRepositoryFile('docs/operations.md')).filter(({ section }) => section === SECTION)
    await using folder = await temporaryFolder()
    const data = (name: string): string => join(folder.path, name)
    const printed = async (name: string, line: string): Promise<string> =>
      (await within([...line.split(' '), '--data', data(name)])).stdout
    const shows = (name: string, line: string, pattern: RegExp): Promise<void> =>
      until(`${line} on ${name} to print ${pattern}`, async () => pattern.test(await printed(name, line)), 120_000)
    const kill = async (name: string): Promise<void> => {
      const info = await askRunningNode<{ pid: number }>(data(name), 'info')
      if (info === undefined) return
      process.kill(info.pid, 'SIGKILL')
      await until(`${name} to end`, async () => !(await isLocked(data(name))))
    }
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('PHOENIX_')))
    await using terminal = new Terminal(folder.path, env)
    await using _nodes = { [Symbol.asyncDispose]: async () => void (await Promise.all([...'abc'].map(kill))) }

    const script = start!.text.replaceAll('4001', String(await freePort())).replace(/:400[23]/g, ':0')
    terminal.start({ command: `phoenix() { '${process.execPath}' '${MAIN}' "$@"; }\n${script}`, lines: [] })
    for (const name of 'abc')
      await shows(name, 'consensus members control-plane', /^(?=.*leads)(.*? yes +[abc]\n){3}$/s)
    await terminal.type({ command: list!.text.trim(), lines: ['GROUP PEER ROLE STATE LOG IN-MESH NAME'] })
    await shows('b', 'doctor', /^ok +consensus: group "control-plane": (leader|follower), applied index [1-9]/m)
    assert.match(await printed('b', 'doctor'), /^ok +bootstrap: the running node was started with \/ip4\S+ and sees/m)
    assert.match(await printed('a', 'doctor'), /^ok +bootstrap: none: this node is the first/m)

    const { peerId } = JSON.parse(await printed('c', 'keys show --json'))
    await kill('c')
    for (const name of 'ab') await shows(name, 'consensus members', new RegExp(`${peerId} +voter .* no +-\n`))
    const members: { part: string; name?: string; inMesh: boolean }[] = JSON.parse(
      await printed('b', 'consensus members control-plane --json')
    )
    assert.deepEqual(members.map(({ part, name, inMesh }) => `${part} ${name} ${inMesh}`).sort(), [
      'voter a true',
      'voter b true',
      'voter undefined false'
    ])

    await kill('a')
    await shows('b', 'doctor', /^warning +consensus: group "control-plane" has no leader/m)
  })
})
