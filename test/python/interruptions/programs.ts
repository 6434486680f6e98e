/** Generates the programs of a seed, and adapts them to real time and to Python's two kinds of handlers. */

import { generate, silenced } from '../../../scripts/simulate/scenarios/interruptions/generator.ts'
import type { Expression, JobData, Program } from '../../../scripts/simulate/scenarios/interruptions/program.ts'
import { SeededRandom } from '../../../scripts/simulate/seeded-random.ts'

/** The types of the handlers in programs.py. */
const ASYNC = 'received'
export const PLAIN = 'handled'
/** A call that succeeds ends this long before its timeout, unless a busy machine delays it. */
const SPARE_MS = 3_000
/** No test waits for the timeout of a step that never fails. */
const UNREACHED_TIMEOUT_MS = 3_600_000
/** A real child takes longer than a simulated one, and should still win some races. */
const TIMER_SCALE = 5

/** One program of each dialect for async handlers. A sequential one also runs in plain handlers. */
export function jobsOf(seed: number): JobData[] {
  return (['node', 'waits'] as const).flatMap((dialect) => {
    const program = generate(new SeededRandom(`python ${dialect} ${seed}`), dialect)
    const kinds = isSequential(program.body) ? ['async', 'plain'] : ['async']
    return kinds.map((kind) => ({
      path: `job-${seed}_${dialect}_${kind}`,
      round: 0,
      program: adapted(program, kind === 'plain')
    }))
  })
}

function adapted(program: Program, prefersPlain: boolean): Program {
  return JSON.parse(JSON.stringify(program), (_, part) => {
    if (part?.maxRetries !== undefined)
      return { ...part, type: prefersPlain && isSequential(part.body) ? PLAIN : ASYNC }
    if (part?.kind === 'outer') return { ...part, body: silenced(part.body, false) }
    if (part?.kind === 'timer') return { ...part, ms: part.ms * TIMER_SCALE }
    if (part?.kind !== 'step' || part.timeout === undefined) return part
    return { ...part, timeout: part.failures > 0 ? part.ms + SPARE_MS : UNREACHED_TIMEOUT_MS }
  })
}

/** A child is another job, with a handler of its own. */
function isSequential(expression: Expression): boolean {
  switch (expression.kind) {
    case 'all':
    case 'allSettled':
    case 'race':
      return false
    case 'sequence':
      return expression.items.every(isSequential)
    case 'catch':
      return [expression.body, expression.busy, expression.other].every(isSequential)
    default:
      return !('body' in expression) || isSequential(expression.body)
  }
}
