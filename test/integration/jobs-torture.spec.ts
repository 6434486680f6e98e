import assert from 'node:assert/strict'
import { Nemesis } from '../../scripts/simulate/scenarios/replicated-jobs/nemesis.ts'
import { ProcessCluster } from '../../scripts/torture/jobs/process-cluster.ts'
import { needs } from '../kit/programs.ts'

/** `npm run torture:jobs` injects every fault several times, with payloads that are large enough for snapshots. */
needs('ip', 'nft').describe('replicated jobs in six processes [slow]', function () {
  this.timeout(600_000)

  it('survive a power loss on all voters and a truncated log on one', async () => {
    await using cluster = await ProcessCluster.create({ seed: 1, maxBytes: 1_024, interval: 100 })
    await new Nemesis(cluster).run(['power loss on all voters', 'truncation on a voter'])
    const results = cluster.history().filter((entry) => entry.kind === 'read' && entry.state === 'succeeded')
    assert.ok(results.length >= 5, `hardly anything happened: ${results.length} results`)
  })
})
