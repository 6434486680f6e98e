import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const IMPORT_BUNDLES = import.meta.resolve('../kit/import-bundles.ts')

describe('examples/agent-team', () => {
  it('finishes every job after the planner and the leader are killed, while workers come and go [slow]', async function () {
    this.timeout(360_000)
    const args = ['--conditions=phoenix-source', '--import', IMPORT_BUNDLES, 'examples/agent-team/main.ts']
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 320_000 })

    assert.match(stdout, /SIGKILL to the planner, which has submitted (\d+) jobs.*All \1 results match the data/s)
    assert.match(stdout, /SIGKILL to voter-\d, the leader, with [1-9]\d* jobs unfinished/)
    const [, killed] = /SIGKILL to worker-3, which is working on (\w+)/.exec(stdout)!
    const [, drained] = /SIGTERM to worker-2, which is working on (\w+)/.exec(stdout)!
    assert(stdout.includes(`Only ${killed}, the killed worker's job, ran twice.`), stdout)
    assert(stdout.includes(`worker-2 ${drained} done`), 'the draining worker finishes its job')
    assert.match(stdout, /worker-4 \w+ done/, 'the added worker takes jobs')
    assert.match(stdout, /worker-2-restarted \w+ done/, 'the restarted worker takes jobs')
    assert.match(stdout, /worker-1 \w+ \d+ %/, 'progress arrives during a job')
  })
})
