/** Checks that legitimate requests keep succeeding during an attack. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Node } from '../../src/index.ts'

/** Request timeout in ms, allowing for a busy machine. */
const timeout = 60_000
/** Minimum requests, however short the attack is. */
const MIN = 20
/** The pause between later requests, in ms. Without it, the requests would use a whole core during a long attack. */
const PAUSE_MS = 20

/**
 * Runs an attack while `honest-client` sends sequential requests to `honest-server`, and fails if any request does.
 * Access rules must allow these agents. `peer` names the server's host if it is outside the mesh.
 *
 * @example
 * await besideHonest(a, b, async () => { await assert.rejects(forger.send(altered)) })
 */
export async function withHonestTraffic<T>(from: Node, to: Node, attack: () => Promise<T>, peer?: string): Promise<T> {
  const server = await to.agent('honest-server', { handle: { add: async ({ data }) => (data as number) + 1 } })
  const client = await from.agent('honest-client')
  const target = peer === undefined ? 'honest-server' : { name: 'honest-server', peer }
  let over = false
  const talk = async (): Promise<void> => {
    for (let i = 0; i < MIN || !over; i++) {
      const { data } = await client.request(target, i, { type: 'add', timeout })
      assert.equal(data, i + 1)
      if (i >= MIN) await sleep(PAUSE_MS)
    }
  }
  const honest = talk()
  // Awaited only after the attack, which may throw first.
  honest.catch(() => {})
  try {
    return await attack()
  } finally {
    over = true
    await honest
    await client.close()
    await server.close()
  }
}
