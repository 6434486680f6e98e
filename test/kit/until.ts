import { setTimeout as sleep } from 'node:timers/promises'

/** Polls until a condition holds. At the deadline (ms) it fails with the condition's description. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  deadline = 60_000
): Promise<void> {
  const end = performance.now() + deadline
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`timed out after ${deadline} ms waiting for ${what}`)
    await sleep(5)
  }
}
