import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'

const SCRIPT = 'scripts/simulate/linearizability/main.ts'

function run(option: string) {
  const { status, stdout, stderr } = spawnSync(process.execPath, [SCRIPT, option], { encoding: 'utf8' })
  return { status, stdout, stderr }
}

describe('a script', () => {
  it('prints its usage for --help and for an unknown option', () => {
    const asked = run('--help')
    assert.deepEqual([asked.status, asked.stderr], [0, ''])
    assert.match(
      asked.stdout,
      /^Checks whether a history .* is linearizable.*\n {2}npm run linearizable -- history.jsonl\n/s
    )
    const wrong = run('--nonsense')
    assert.deepEqual([wrong.status, wrong.stdout], [2, ''])
    assert.match(wrong.stderr, /^Unknown option '--nonsense'.*\n\nChecks whether a history/s)
  })

  it('parses its options only through argumentsOf', () => {
    const scripts = globSync('scripts/**/*.ts', { exclude: ['**/node_modules'] })
    const others = scripts.filter((file) => readFileSync(file, 'utf8').includes('parseArgs('))
    assert.deepEqual(others, ['scripts/arguments.ts'])
  })
})
