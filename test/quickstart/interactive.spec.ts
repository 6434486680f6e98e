import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { bundled } from '../kit/bundled.ts'
import { until } from '../kit/until.ts'

const BUNDLED_MAIN = fileURLToPath(bundled(new URL('../../scripts/quickstart/main.ts', import.meta.url)))

describe('npm start [slow]', () => {
  it('stays up, serves the dashboard, prints example commands and cleans up after Ctrl-C', async function () {
    this.timeout(600_000)
    const folder = await mkdtemp(join(tmpdir(), 'phoenix-test-'))
    // This is the only test that runs the demo from its source, as `npm start` does.
    const child = spawn(process.execPath, ['scripts/quickstart/main.ts'], {
      env: { ...process.env, TMPDIR: folder },
      stdio: ['ignore', 'pipe', 'inherit'],
      detached: true
    })
    const exit = once(child, 'exit')
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text))
    try {
      // Its total time depends on the tests that run beside it, so only a lack of progress fails.
      for (let seen = ''; !output.includes('Press Ctrl-C') && child.exitCode === null; seen = output)
        await until(`more output after:\n${seen}`, () => output !== seen || child.exitCode !== null, 150_000)
      assert.match(await (await fetch(/http:\S+/.exec(output)![0])).text(), /<title>phoenix-mesh/)
    } finally {
      // A terminal sends the signal to every process of the group.
      process.kill(-child.pid!, 'SIGINT')
    }
    const [code] = await exit
    assert.match(output, /npm run phoenix -- agents --bootstrap \/ip4\/127\.0\.0\.1\/tcp\/\d+\/p2p\/\w+\n/)
    assert.match(
      output,
      /(http:\S+)\n.*portland was killed.*\1\n/s,
      'the link comes before the kill, and again at the end'
    )
    assert.equal(code, 0)
    assert.deepEqual(await readdir(folder), [])
    for (const [, pid] of output.matchAll(/process (\d+)\n/g))
      assert.throws(() => process.kill(Number(pid), 0), { code: 'ESRCH' })
    await rm(folder, { recursive: true })
  })

  it('stops quietly after Ctrl-C before the results', async function () {
    this.timeout(120_000)
    const child = spawn(process.execPath, [BUNDLED_MAIN], { detached: true })
    const closed = once(child, 'close')
    let errors = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => (errors += text))
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text))
    await once(child.stdout, 'data')
    process.kill(-child.pid!, 'SIGINT')
    const [code] = await closed
    assert.deepEqual({ code, errors }, { code: 130, errors: '' })
    assert.match(output, /Stopping…/)
  })
})
