/** Decides what a deployment does to tasks: which may run again, and whether a gateway would lose them needlessly. */

import { propertyOf } from '../../../protocols/errors.ts'
import type { OperationDescription } from '../../contracts/types.ts'
import type { GatewayComponents } from '../gateway.ts'
import { TOOL_METADATA } from '../mcp/conventions.ts'

/** Whether a call may run again after its worker was lost. A hosted tool says so in its annotations. */
export function isIdempotent({ idempotent, metadata }: OperationDescription): boolean {
  const hints = propertyOf(metadata?.[TOOL_METADATA], 'annotations')
  return [idempotent, propertyOf(hints, 'readOnlyHint'), propertyOf(hints, 'idempotentHint')].includes(true)
}

/** Returns a function to call for each local task. It warns once, unless the option `tasks` is already `'replicated'`. */
export function localTaskWarning(
  components: Pick<GatewayComponents, 'jobs' | 'emit'>,
  protocol: 'a2a' | 'mcp',
  option: string | undefined
): () => void {
  let isSettled = option === 'replicated'
  return () => {
    if (isSettled || !components.jobs(undefined).hasControlPlane) return
    isSettled = true
    const problem =
      'This gateway keeps its tasks to itself, so other gateways cannot serve them and a deployment loses them.'
    const remedy = `The mesh has a control plane: set ${protocol}.tasks to 'replicated'.`
    components.emit({ kind: 'tasks-kept-locally', protocol, message: `${problem} ${remedy}` })
  }
}
