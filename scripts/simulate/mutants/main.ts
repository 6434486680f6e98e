/**
 * Tests the simulations by injecting bugs into production code, one at a time. Some seed must detect each bug.
 *
 *   npm run mutants                            every mutant, up to 10,000 seeds each
 *   npm run mutants -- --only "key order"      mutants whose guarantee or name contains this text
 *   npm run mutants -- --seeds 500 --json      one JSON object per line
 *
 * The exit code is 1 if a mutant survives. test/simulation runs a short version.
 */
import { argumentsOf } from '../../arguments.ts'
import { mutants } from './index.ts'
import { type MutantResult, runMutants } from './runner.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    only: { type: 'string', default: '' },
    seeds: { type: 'string', default: '10000' },
    json: { type: 'boolean', default: false }
  }
})

const chosen = mutants.filter(({ name, guarantee }) => `${guarantee}: ${name}`.includes(options.only))
if (chosen.length === 0) {
  console.error(`No mutant matches "${options.only}". The mutants are:\n${mutants.map(({ name }) => name).join('\n')}`)
  process.exit(2)
}
let escaped = 0
await runMutants(chosen, Number(options.seeds), (trophy) => {
  if (trophy.caught === undefined) escaped++
  console.log(options.json ? JSON.stringify(object(trophy)) : text(trophy))
})
if (!options.json) console.log(`${chosen.length - escaped} of ${chosen.length} caught`)
if (escaped > 0) process.exitCode = 1

function object({ mutant, caught }: MutantResult): object {
  const { name, guarantee, scenario } = mutant
  return { kind: 'mutant', name, promise: guarantee, scenario, seeds: caught?.seed, invariant: caught?.invariant }
}

function text({ mutant, caught }: MutantResult): string {
  const end =
    caught === undefined
      ? `ESCAPED ${options.seeds} seeds of ${mutant.scenario}`
      : `${caught.seed} seeds of ${mutant.scenario}, ${(caught.took / 1_000).toFixed(1)} s: ${caught.invariant}`
  return `${mutant.guarantee}: ${mutant.name}\n    ${end}`
}
