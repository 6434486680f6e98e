import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { runSeed } from '../../../../scripts/simulate/campaign.ts'
import { raft } from '../../../../scripts/simulate/scenarios/raft/raft.ts'

/** test/simulation runs many seeds. This runs one for each fault profile. */
const SEEDS = [2, 3, 4, 5]

const seasons = new Set<string>()

async function hashOf(seed: number): Promise<string> {
  const { trace, violation } = await runSeed(raft, seed)
  assert.equal(violation, undefined)
  assert.ok(
    trace.some((line) => /append-reply in \d+$/.test(line)),
    'hosts have talked'
  )
  seasons.add(/# (.+): voters/.exec(trace[0]!)![1]!)
  return createHash('sha256').update(trace.join('\n')).digest('hex')
}

describe('a simulated group', () => {
  it('produces a reproducible trace that differs between seeds', async () => {
    const hashes = new Set<string>()
    for (const seed of SEEDS) {
      const hash = await hashOf(seed)
      assert.equal(await hashOf(seed), hash, `seed ${seed}`)
      hashes.add(hash)
    }
    assert.equal(hashes.size, SEEDS.length)
    assert.equal(seasons.size, SEEDS.length, [...seasons].join())
  })
})
