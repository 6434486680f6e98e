import assert from 'node:assert/strict'
import { mutants } from '../../scripts/simulate/mutants/index.ts'
import { patched } from '../../scripts/simulate/mutants/patch.ts'
import { runMutant } from '../../scripts/simulate/mutants/runner.ts'
import { scenarios } from '../../scripts/simulate/scenarios/index.ts'

/** The seeds within which a mutant marked `soon` must be detected. */
const SOON = 8
/** Several times the highest seed that any mutant has needed. */
const ENOUGH = 1_000
/** A mutant marked `often` must be detected by this many of the first seeds. */
const OFTEN = { detections: 4, seeds: 100 }

const guarantees = [...new Set(mutants.map(({ guarantee }) => guarantee))]

describe('mutants of production code [fast]', () => {
  it('number at least five per invariant, and each matches its source once', () => {
    for (const guarantee of guarantees) {
      const against = mutants.filter((mutant) => mutant.guarantee === guarantee)
      assert.ok(against.length >= 5, guarantee)
      for (const mutant of against) {
        assert.notEqual(patched(mutant), '', mutant.name)
        assert.ok(
          scenarios.some(({ name }) => name === mutant.scenario),
          mutant.name
        )
      }
    }
    assert.equal(new Set(mutants.map(({ name }) => name)).size, mutants.length)
  })

  // `npm run mutants` runs all of them.
  for (const guarantee of guarantees) {
    it(`are detected for the invariant: ${guarantee} [slow]`, async function () {
      this.timeout(240_000)
      const against = mutants.filter((mutant) => mutant.guarantee === guarantee)
      const mutant = against.find(({ soon }) => soon) ?? against.find(({ seed }) => seed !== undefined)
      assert.ok(mutant, 'No mutant has `soon` or `seed`.')
      const seeds = mutant.soon ? SOON : ENOUGH
      const replayed = mutant.seed === undefined ? undefined : await runMutant(mutant, mutant.seed, 1)
      // The detecting seed changes with the code, so fall back to a search.
      const caught = replayed ?? (await runMutant(mutant, 1, seeds))
      assert.ok(caught !== undefined && caught.seed <= seeds, `"${mutant.name}" escaped ${seeds} seeds`)
    })
  }

  for (const mutant of mutants.filter(({ often }) => often)) {
    it(`are detected by several seeds: ${mutant.name} [slow]`, async function () {
      this.timeout(600_000)
      for (let detections = 0, last = 0; detections < OFTEN.detections; detections++) {
        const caught = await runMutant(mutant, last + 1, OFTEN.seeds - last)
        assert.ok(caught, `Only ${detections} of ${OFTEN.seeds} seeds detect it.`)
        last = caught.seed
      }
    })
  }
})
