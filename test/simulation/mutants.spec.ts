import assert from 'node:assert/strict'
import { mutants } from '../../scripts/simulate/mutants/index.ts'
import { patched } from '../../scripts/simulate/mutants/patch.ts'
import { type MutantResult, runMutant, runMutants } from '../../scripts/simulate/mutants/runner.ts'
import { scenarios } from '../../scripts/simulate/scenarios/index.ts'

/** The number of quickly detected mutants to run per invariant. `npm run mutants` runs all of them. */
const OF_EACH = 1
const SEEDS = 8
/** Several times the highest seed that any mutant has needed. */
const ENOUGH = 1_000

const guarantees = [...new Set(mutants.map(({ guarantee }) => guarantee))]
const writtenDown = mutants.filter(({ seed }) => seed !== undefined)
/** The first mutant with a recorded seed for each invariant. */
const played = guarantees.flatMap((guarantee) =>
  writtenDown.filter((mutant) => mutant.guarantee === guarantee).slice(0, OF_EACH)
)

describe('mutants of production code', () => {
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

  it(`are detected, ${OF_EACH} per invariant within ${SEEDS} seeds`, async function () {
    this.timeout(600_000)
    const soon = guarantees.flatMap((guarantee) =>
      mutants.filter((mutant) => mutant.guarantee === guarantee && mutant.soon === true).slice(0, OF_EACH)
    )
    const escaped: string[] = []
    await runMutants(soon, SEEDS, ({ mutant, caught }: MutantResult) => {
      if (caught === undefined) escaped.push(mutant.name)
    })
    const others = guarantees.filter((guarantee) => !writtenDown.some((mutant) => mutant.guarantee === guarantee))
    assert.equal(soon.length, OF_EACH * others.length)
    assert.deepEqual(escaped, [])
  })

  for (const mutant of played) {
    it(`are detected: ${mutant.name} (${mutant.seed} seeds)`, async function () {
      this.timeout(240_000)
      const caught = await runMutant(mutant, mutant.seed!, 1)
      // The detecting seed changes with the code, so fall back to a search.
      assert.notEqual(caught ?? (await runMutant(mutant, 1, ENOUGH)), undefined)
    })
  }
})
