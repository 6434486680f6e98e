/** A publication log that a busy topic has flooded. Since 0.4.0, the entries of the quiet topic are then packed. */

import assert from 'node:assert/strict'
import { numbers } from '../../../test/kit/numbers.ts'
import { readFiles } from '../fixtures.ts'
import type { Recording } from '../recording.ts'

export const LIMITS = { retention: { bytes: 65_536 } }
export const ORDERS = 20
/** The publications of the busy topic before each order. */
export const NOISE = 50

export async function record(recording: Recording): Promise<object> {
  const node = await recording.start({ limits: LIMITS })
  const shop = await node.agent('shop')
  for (const order of numbers(ORDERS)) {
    await Promise.all(numbers(NOISE).map(() => shop.publish('logs', 'noise')))
    await shop.publish('orders', order, { durable: true })
  }
  await recording.flush()
  const hasPack = Object.keys(readFiles(recording.folder)).some((name) => name.endsWith('.pack'))
  assert.equal(hasPack, recording.isSince('0.4.0'))
  return {}
}
