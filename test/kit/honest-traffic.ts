import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'

/** ms that a busy machine may take for one request. */
const timeout = 60_000
/** Requests that come after each other at least, however short the attack. */
const MIN = 20

/**
 * Plays an attack while an agent `honest-client` on one node asks `honest-server` on another one thing after the other; fails
 * where one of its requests does. Where rules exist they have to let the two talk. `peer`: what the other is called, where it is outside the mesh.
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
