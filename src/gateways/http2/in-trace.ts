import type { Message } from '../../../protocols/envelope/message/message.ts'
import { following } from '../../messaging/trace-context.ts'

/** Runs a function in an event's trace context, so that its synchronous sends continue the trace. */
export function inTrace<T>(event: Pick<Message, 'trace'>, run: () => T): T {
  if (event.trace === undefined) return run()
  return following(event.trace, run)
}
