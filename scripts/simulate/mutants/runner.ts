/** Runs each mutant in its own process until a seed detects it. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { mutants } from './index.ts'
import type { Mutant } from './types.ts'

/** The first seed that detected a mutant. */
export interface Detection {
  seed: number
  /** The violated invariant. */
  invariant: string
  /** Real ms. */
  took: number
}

export interface MutantResult {
  mutant: Mutant
  caught: Detection | undefined
}

const PLAYER = new URL('./worker.ts', import.meta.url)

/** Runs up to `seeds` seeds per mutant, each mutant in its own process, with one process per CPU. */
export async function runMutants(
  chosen: readonly Mutant[],
  seeds: number,
  told: (trophy: MutantResult) => void
): Promise<void> {
  const waiting = [...chosen]
  const work = async (): Promise<void> => {
    for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
      told({ mutant, caught: await runMutant(mutant, 1, seeds) })
    }
  }
  await Promise.all(Array.from({ length: availableParallelism() }, work))
}

/** Runs up to `seeds` seeds of a mutant, starting at `first`. */
export async function runMutant(mutant: Mutant, first: number, seeds: number): Promise<Detection | undefined> {
  const child = fork(PLAYER, [mutants.indexOf(mutant), first, seeds].map(String))
  const exit = once(child, 'exit')
  let answer: Detection | null | undefined
  child.on('message', (message: Detection | null) => {
    answer = message
    // The child's own `process.exit()` could deadlock with V8's background compilers.
    child.kill('SIGKILL')
  })
  const [code] = await exit
  if (answer === undefined) throw new Error(`the process for mutant "${mutant.name}" exited with ${code}`)
  return answer ?? undefined
}
