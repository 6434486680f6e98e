import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

describe('LoadReporter', () => {
  it('publishes only high loads outside a full mesh, and none without agents or in a large mesh', async () => {
    // A process of its own, because the test process disables load reports.
    const program = `
      import { LoadReporter } from '${import.meta.resolve('../../src/routing/load-reporter.ts')}'
      const published = [[false, false], [true, true], [true, false], [true, true, 300]].map(([partial, hasAgents, size = 0]) => {
        const values = []
        let now = 0, busy = 0, timer
        const clock = { monotonic: () => now, after: (ms, run) => (timer = { ms, run }) }
        const membership = { partial, members: () => Array(size).fill({}), set: (_, value) => values.push(value) }
        new LoadReporter({ membership, clock, busy: () => busy, rng: { random: () => 0.5 }, hasAgents: () => hasAgents }).start()
        for (const load of [0.3, 0.1, 0.9, 0.2, 0.4]) {
          now += timer.ms
          busy += load * timer.ms
          timer.run()
        }
        return values
      })
      console.log(JSON.stringify(published))`
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
    assert.deepEqual(JSON.parse(stdout), [[0.3, 0.1, 0.9, 0.2, 0.4], [0.9, 0.2], [], []])
  })
})
