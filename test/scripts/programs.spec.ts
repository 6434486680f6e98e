import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { ROOT } from '../kit/project.ts'

interface Results {
  readonly passes: { fullTitle: string }[]
  readonly pending: { fullTitle: string }[]
  readonly failures: { fullTitle: string; err: { message: string } }[]
}

const kit = (name: string): string => JSON.stringify(import.meta.resolve(`../kit/${name}.ts`))
const IMPORTS = `
  import { execFileSync as run } from 'node:child_process'
  import { startPortMapper } from ${kit('port-mapper')}
  import { needs } from ${kit('programs')}
`

/** Runs `tests` under mocha, with a PATH that holds only `sh` and the given shell scripts. */
async function runTests(installed: Record<string, string>, tests: string): Promise<Results> {
  await using folder = await temporaryFolder()
  const [bin, file] = [join(folder.path, 'bin'), join(folder.path, 'fixture.mjs')]
  await mkdir(bin)
  await symlink('/bin/sh', join(bin, 'sh'))
  for (const [name, text] of Object.entries(installed)) {
    await writeFile(join(bin, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  }
  await writeFile(file, IMPORTS + tests)
  const args = ['node_modules/.bin/mocha', '--reporter', 'json', file]
  const env = { ...process.env, PATH: bin }
  const { stdout, stderr, error } = spawnSync(process.execPath, args, { cwd: ROOT, env, timeout: 60_000 })
  assert.ifError(error)
  assert.equal(String(stderr), '')
  return JSON.parse(String(stdout))
}

const titles = (tests: { fullTitle: string }[]): string[] => tests.map(({ fullTitle }) => fullTitle)

describe('the programs that tests need', () => {
  it('are named by the skipped tests if they are missing, and no hook runs', async () => {
    const { passes, pending, failures } = await runTests(
      { curl: '' },
      `needs('curl', 'erl').it('test', () => run('erl'))
      needs('erl', 'epmd').describe('suite', () => {
        before(() => run('erl'))
        after(() => run('erl'))
        needs('curl').it('inner', () => run('erl'))
      })`
    )
    assert.deepEqual([passes, failures], [[], []])
    assert.deepEqual(titles(pending), ['test [not installed: erl]', 'suite [not installed: erl, epmd] inner'])
  })

  it('can be run only where they are declared', async () => {
    const { passes, failures } = await runTests(
      { curl: '', erl: 'helper', helper: '' },
      `needs('curl').it('declared', () => run('curl'))
      it('undeclared', () => run('curl'))
      it('undeclared in a child', () => run('sh', ['-c', 'curl'], { stdio: 'pipe' }))
      needs('erl').describe('suite', () => {
        before(() => run('erl'))
        after(() => run('erl'))
        needs('curl').it('both', () => run('sh', ['-c', 'erl && curl']))
        it('one too many', () => run('curl'))
      })`
    )
    assert.deepEqual(titles(passes), ['declared', 'suite both'])
    assert.deepEqual(titles(failures), ['undeclared', 'undeclared in a child', 'suite one too many'])
  })
})

describe('startPortMapper', () => {
  it('fails once if epmd is missing, and gives up if it keeps exiting', async () => {
    const { failures } = await runTests(
      { epmd: 'exit 1' },
      `it('missing', () => startPortMapper())
      needs('epmd').it('exits', () => startPortMapper())`
    )
    assert.deepEqual(titles(failures), ['missing', 'exits'])
    assert.equal(failures[0]!.err.message, 'spawn epmd ENOENT')
    assert.match(failures[1]!.err.message, /exited at once on 10 different ports/)
  })
})
