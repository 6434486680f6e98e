/** Implements `send()` with `to: 'all'`. */

import { cloneData } from '../../../protocols/envelope/values/clone.ts'
import { isErrorCode, MeshError } from '../../../protocols/errors.ts'
import { type CopyTarget, copyTargets, matchingMembers } from '../../delivery/sender/scheduled/copy-targets.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { Receipt, Target, WaitOptions } from '../../messaging/types.ts'
import type { AgentNode } from '../agent-port.ts'

/**
 * Sends to every instance, including those that are reconnecting. `nextSequence` obtains the total-order number that all
 * copies share. Rejects with `ERR_NOT_JOINED` or `ERR_NO_RESPONDERS`, or as `receiptsOf` does.
 */
export async function fanOut(
  resolver: AgentNode['resolver'],
  template: Template,
  data: unknown,
  wait: WaitOptions,
  send: (member: Target, data: unknown, number: number | undefined) => Promise<Receipt>,
  nextSequence?: () => Promise<number>
): Promise<Receipt[]> {
  const { name } = template
  const listing = resolver.whenListed(template, wait)
  // The caller may modify the data during a wait. If it cannot be copied, the wait is not needed any more.
  listing?.catch(() => {})
  const kept = listing === undefined && nextSequence === undefined ? data : cloneData(data)
  if (listing !== undefined) await listing
  const members = copyTargets(matchingMembers(resolver.recipients(name), template), template)
  const number = nextSequence === undefined ? undefined : await nextSequence()
  // `async` keeps a synchronous throw from preventing the other sends.
  const results = members.map(async ({ peer, instance }) => send({ name, peer, instance }, kept, number))
  return receiptsOf(members, await Promise.allSettled(results))
}

/**
 * Returns the receipts if every send succeeded, and throws the first error if none did. After a partial failure, the
 * error lists `details.receipts` and `details.refused`, so the caller can retry only the failures.
 */
function receiptsOf(members: readonly CopyTarget[], results: readonly PromiseSettledResult<Receipt>[]): Receipt[] {
  const receipts: Receipt[] = []
  const refused: (CopyTarget & { code: string; message: string })[] = []
  let first: { error: unknown; code: string; message: string } | undefined
  for (const [i, end] of results.entries()) {
    if (end.status === 'fulfilled') receipts.push(end.value)
    else {
      const { peer, instance } = members[i]!
      const { code, message } = end.reason as MeshError
      first ??= { error: end.reason, code, message }
      refused.push({ peer, instance, code, message })
    }
  }
  if (first === undefined) return receipts
  if (receipts.length === 0) throw first.error
  throw new MeshError(
    isErrorCode(first.code) ? first.code : 'ERR_HANDLER',
    `The send failed for ${refused.length} of ${results.length} instances, and the others have the message. ` +
      `First error, for node ${refused[0]!.peer}: ${first.message}`,
    { cause: first.error, details: { receipts, refused } }
  )
}
