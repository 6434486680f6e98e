/** Two nodes exchange requests while the responder receives the flood named by `job.flood`. */

import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { cpuSecondsOf } from '../harness/other-process.ts'
import type { Contender } from '../harness/types.ts'
import { mesh } from './pair.ts'

/** First topic tokens, each of which maps to a different broadcast channel. */
const TOPICS = ['alarms', 'audit', 'billing', 'jobs', 'metrics', 'orders', 'stock', 'users']

/**
 * Applies the limits for remote peers to loopback, which is exempt by default. The node also subscribes, because it
 * would otherwise ignore broadcast channel traffic.
 */
const { receive, connect } = mesh(
  () => {},
  { security: { connections: { unlimited: [] } }, limits: { directFanout: 0 } },
  async (node) => {
    const reader = await node.agent('reader')
    for (const topic of TOPICS) reader.subscribe(`${topic}.>`, { delivery: 'at-most-once' })
  }
)

export const flooded: Contender = {
  connect,
  async receive(job, tally) {
    const receiver = await receive(job, tally)
    let attacker: ChildProcess | undefined
    return {
      ...receiver,
      expect: async () => {
        attacker ??= await attack(job.flood!, receiver.address)
      },
      sent: async () => ({ 'attacker CPU s': cpuSecondsOf(attacker!.pid!) }),
      close: async () => {
        if (attacker?.connected) attacker.disconnect()
        await receiver.close()
      }
    }
  }
}

async function attack(flood: string, address: string): Promise<ChildProcess> {
  const attacker = fork(new URL('./attacker.ts', import.meta.url), [flood, address])
  await once(attacker, 'message')
  return attacker
}
