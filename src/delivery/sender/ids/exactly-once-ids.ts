/** Refuses the exactly-once ids that a node cannot remember for as long as their effect lasts. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Router } from '../../../routing/core/router.ts'

export interface ExactlyOnceIdComponents {
  readonly self: string
  readonly router: Pick<Router, 'group'>
  store(): { readonly durable: boolean }
}

/**
 * Throws `ERR_NO_DATA_DIR` if a restart would forget the id and keep its commit. The local state of this node's own
 * agents ends with the process, as the id does.
 */
export function checkExactlyOnceId(
  components: ExactlyOnceIdComponents,
  template: Template,
  id: string | undefined
): void {
  if (id === undefined || template.delivery !== 'exactly-once') return
  const { self, router, store } = components
  if (store().durable) return
  const members = [...(router.group(template.name)?.members() ?? [])]
  const isLocal = members.every(({ target, coordinated }) => target.locality.peer === self && coordinated === undefined)
  if (members.length > 0 && isLocal) return
  const message =
    `An exactly-once message with the id "${id}" needs a sender with a dataDir, which remembers the id across a restart. ` +
    "Without a disk, use durable: 'replicated', which keeps the id on the control plane."
  throw new MeshError('ERR_NO_DATA_DIR', message, { details: { id } })
}
