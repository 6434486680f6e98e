import type { AttributeSet } from '../../../../protocols/envelope/header/attributes.ts'
import { hashText } from '../../../base/core/hash.ts'
import { agentOf } from '../../../messaging/source.ts'

const owners = new WeakMap<AttributeSet, string>()

/**
 * The owner of a message in the node's budgets: the names of its sender and its target. Neither a busy sender nor a
 * broken target then costs other messages anything.
 */
export function budgetOwnerOf(attributes: AttributeSet): string {
  let owner = owners.get(attributes)
  if (owner === undefined)
    owners.set(attributes, (owner = `${agentOf(attributes.source)}\n${attributes.routing?.target}`))
  return owner
}

/** The short form of the owner that is stored with a caller-supplied id. */
export function idOwnerOf(attributes: AttributeSet): string {
  return hashText(budgetOwnerOf(attributes)).toString(36)
}
