import { setTimeout as sleep } from 'node:timers/promises'

/** Polls until a condition holds. At the deadline (ms) it fails with the condition's description. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  deadline = 60_000
): Promise<void> {
  const start = performance.now()
  while (!(await condition())) {
    const waited = performance.now() - start
    if (waited > deadline) throw new Error(`timed out after ${deadline} ms waiting for ${what}`)
    // A long wait polls less often, because many conditions call another process.
    await sleep(Math.min(5 + waited / 20, 50))
  }
}
