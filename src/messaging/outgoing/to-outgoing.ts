import { encodeData } from '../../../protocols/envelope/data.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { SecurityContext } from '../../../protocols/envelope/message/message.ts'
import { isBytes } from '../../../protocols/envelope/values/kinds.ts'
import { declaredProtection } from '../../base/core/protection.ts'
import { Draft } from './message-builder.ts'

/** Converts a received message into an outgoing one, for spilling or forwarding. It keeps its id, time and trace. */
export function toOutgoing(message: WireMessage): Draft {
  const draft = new Draft(message.attributes)
  draft.id = message.id
  draft.time = message.time
  draft.trace = message.trace
  draft.extra = { ...message.extra, time: undefined, traceparent: undefined, tracestate: undefined }
  const { data } = message
  if (data === undefined) return draft
  const bytes = typeof data === 'object' && data !== null && isBytes(data)
  draft.code = bytes ? DataCode.bytes : DataCode.messagepack
  draft.data = bytes ? data : encodeData(data, 'messagepack')
  return draft
}

/** Carries a verified security context over to this node's copy of the message. */
export function markVerified(message: WireMessage, security: SecurityContext): void {
  message.proven = { protection: declaredProtection(security), of: () => ({ ...security }) }
}
