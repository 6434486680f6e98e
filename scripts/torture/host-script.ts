/** The functions that the delivery torture test calls in each host process. */
import { appendFileSync } from 'node:fs'
import type { Agent, MeshError, Node } from '../../src/index.ts'

export type Guarantee = 'at-least-once' | 'exactly-once'

// ---- the receiver
// ----------------------------------------------------------------------------------------------------

let worker: Agent | undefined

/** Records deliveries: in a journal before acknowledging for at-least-once, or in agent state for exactly-once. */
export async function receive(node: Node, guarantee: Guarantee, journal: string): Promise<void> {
  worker = await node.agent('worker')
  if (guarantee === 'at-least-once') {
    worker.receive(({ data }) => appendFileSync(journal, `${data}\n`), { concurrency: 16 })
    return
  }
  worker.receive(
    async ({ data }, ctx) => {
      const key = `effect/${data}`
      const count = ((await ctx.state.get(key)) as number | undefined) ?? 0
      await ctx.commit([{ type: 'put', key, value: count + 1 }])
    },
    { delivery: 'exactly-once', concurrency: 16 }
  )
}

/** How often each number took effect. */
export async function effects(): Promise<Map<number, number>> {
  const counts = new Map<number, number>()
  for await (const [key, count] of worker!.state.entries())
    counts.set(Number(key.slice('effect/'.length)), count as number)
  return counts
}

// ---- the sender
// ------------------------------------------------------------------------------------------------------

let source: Agent | undefined

/** Sends the numbers and resolves with those acknowledged. Waits for storage, or with `toTheEnd` for final receipts. */
export async function send(node: Node, guarantee: Guarantee, numbers: number[], toTheEnd: boolean): Promise<number[]> {
  source ??= await node.agent('source')
  const accepted: number[] = []
  const one = async (number: number): Promise<void> => {
    try {
      const receipt = await source!.send('worker', number, {
        delivery: guarantee,
        durable: true,
        maxRetries: 1_000_000
      })
      if (toTheEnd) await receipt.settled
      accepted.push(number)
    } catch (error) {
      // Storage errors are expected from a faulty disk.
      if ((error as MeshError).code !== 'ERR_STORAGE') throw error
    }
  }
  await Promise.all(numbers.map(one))
  return accepted
}
