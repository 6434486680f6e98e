/** Calls a `receive` handler for a client that waits for the outcome. */

import { randomUUID } from 'node:crypto'
import { propertyOf, wasThrown } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Receipt, SendOptions } from '../../messaging/types.ts'

/** As for a request, the signal aborts the handler, and the handler's own error is the outcome. */
export async function deliver(sender: Agent, agent: string, data: unknown, options: SendOptions): Promise<Receipt> {
  const id = randomUUID()
  try {
    return await sender.send(agent, data, { ...options, id, delivery: 'at-least-once' })
  } catch (error) {
    await sender.cancel(id)
    const cause = propertyOf(error, 'cause')
    throw wasThrown(cause) ? cause : error
  }
}
