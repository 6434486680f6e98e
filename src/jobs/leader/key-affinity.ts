/** Decides whether a job may leave the instance that owns its key, when that instance is busy and has returned it. */

import { MAX_FLOWS } from '../../../protocols/replicated-jobs/constants.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { Router } from '../../routing/core/router.ts'

/**
 * A handler may use local state at any point of a run, so only a finished job shows that it does not. Each finding
 * lasts while the worker that supplied it is in the pool, because a deployment may change the handler.
 */
export class KeyAffinity {
  readonly #router: Router
  /** By agent, the last worker that has used local state. By flow, the last that finished a job without it. */
  readonly #stateful = new BoundedMap<string, string>(MAX_FLOWS)
  readonly #stateless = new BoundedMap<string, string>(MAX_FLOWS)

  constructor(router: Router) {
    this.#router = router
  }

  usesState(agent: string, peer: string): void {
    this.#stateful.set(agent, peer)
  }

  /** Call after `usesState`. */
  succeeded({ name, flow }: Template, peer: string): void {
    if (this.#stateful.get(name) !== peer) this.#stateless.set(flow, peer)
  }

  isFree({ name, flow }: Template): boolean {
    const isInPool = (peer = ''): boolean => this.#router.group(name)?.targets.has(peer) === true
    return isInPool(this.#stateless.get(flow)) && !isInPool(this.#stateful.get(name))
  }
}
