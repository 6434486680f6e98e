import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { bundled } from '../kit/bundled.ts'

const MAIN = fileURLToPath(bundled(new URL('../../scripts/quickstart/main.ts', import.meta.url)))

const run = promisify(execFile)

describe('npm start -- --once [slow]', () => {
  it('loses no record when a host is killed, and no job when its submitter and the leader are', async function () {
    this.timeout(240_000)
    const { stdout } = await run(process.execPath, [MAIN, '--once'])
    assert.match(stdout, /portland was killed/)
    assert.match(stdout, /portland is back after/)
    assert.match(stdout, /had its [1-9]\d* TCP connections reset after part 100 .*continued to its end, part 365,/s)
    assert.match(stdout, /records in +13,168\n/)
    // The hosts may appear in either order.
    assert.match(stdout, /enriched +(?=.*[\d,]+ by portland)(?=.*[\d,]+ by newark)/, 'the twin took over')
    assert.match(stdout, /results out +13,168, in the order they entered\n/)
    assert.match(stdout, /counted +13,168: 1,707 earthquakes, 10,000 flights, 1,461 days of weather/)
    assert.match(stdout, /kiosk was killed\n(\w+) leads the three voters that keep the jobs\n\1 was killed\n/)
    assert.match(stdout, /replicated jobs +48 results/)
    assert.match(stdout, /All results match the source data\./)
    assert.equal(new Set(stdout.match(/…\w{8}/g)).size, 6, 'six PeerIds')
  })
})
