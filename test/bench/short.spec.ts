import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { needs } from '../kit/programs.ts'

const run = promisify(execFile)
const CASE_TIMEOUT_MS = 300_000

/** The cases depend on the programs found at import, so they are listed in a process with the same PATH as the run. */
const LIST_CASES = `
  import { kinds } from './scripts/bench/cases/index.ts'
  import { nameOf } from './scripts/bench/harness/compare.ts'
  console.log(JSON.stringify(kinds.map(({ name, against: [first] }) => name + '/' + nameOf(first))))
`

describe('npm run bench -- --short --json', () => {
  // A run fails if the counts or checksums of the sent and received data differ.
  needs('epmd', 'erl', 'openssl').it('runs every kind of case and loses nothing [slow]', async function () {
    this.timeout(0)
    const running = run(process.execPath, ['scripts/bench/main.ts', '--short', '--json'])
    // The error of a killed run shows its progress. A run that outlived this test would starve the later ones.
    using stall = setTimeout(() => running.child.kill(), CASE_TIMEOUT_MS)
    running.child.stdout!.on('data', () => stall.refresh())
    const { stdout } = await running
    const rows = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    const expected = JSON.parse((await run(process.execPath, ['--input-type=module', '-e', LIST_CASES])).stdout)
    assert.deepEqual(
      rows.map((row) => row.case),
      expected
    )
    for (const row of rows) {
      assert.equal(row.runs, 1, row.case)
      assert.equal(typeof row.unit, 'string', row.case)
      // A heap may have shrunk.
      for (const figure of [row.value, row.baseline, row.ratio])
        assert.ok(Number.isFinite(figure) && figure !== 0, `${row.case}: ${figure}`)
      assert.ok(Math.abs(row.ratio - row.value / row.baseline) < 1e-9, row.case)
    }
  })

  it('lists the cases when none matches [slow]', async () => {
    await assert.rejects(run(process.execPath, ['scripts/bench/main.ts', '--only', 'nothing']), {
      code: 2,
      stderr: /one-way, acknowledged, /
    })
  })
})
