/** Asks near workers for the reports from which the router predicts their waits. */

import { MeshError } from '../../../../protocols/errors.ts'
import { parseHandlerReport, QUERY_INSTANCE } from '../../../../protocols/jobs/handler-report.ts'
import type { HandlerReport } from '../../../../protocols/jobs/messages.ts'
import type { Clock } from '../../../base/ports.ts'
import type { LinkTable } from '../../../links/link-table.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Member, Target } from '../../../routing/core/target-group.ts'
import type { WaitEstimator } from '../../../routing/core/wait-estimator.ts'
import type { ReservationCall } from './pool-backlogs.ts'
import { addressedTo, limitTypeOf } from './waiting-item.ts'

interface HandlerQueriesComponents {
  readonly self: string
  readonly clock: Clock
  readonly links: Pick<LinkTable, 'helloOf' | 'iteration'>
  call(peer: string, template: Template): ReservationCall
}

const ANSWERED = new MeshError('ERR_ABORTED', 'The query has its answer.')
const queryTemplate = addressedTo(QUERY_INSTANCE)

/** Queries follow sends, so an idle flow costs nothing. Neither does a pool without far instances. */
export class HandlerQueries {
  readonly #components: HandlerQueriesComponents

  constructor(components: HandlerQueriesComponents) {
    this.#components = components
  }

  /** Call for each item that goes to a member. */
  sent(template: Template, { target }: Member, isAcknowledged: boolean): void {
    if (!target.group.isWide) return
    const now = this.#components.links.iteration.monotonic
    const { index, preferred } = target.group.flows.of(limitTypeOf(template))
    target.flows[index]?.estimator?.sent(now, isAcknowledged)
    // A worker that was passed over is asked too, so that it gets its work back soon.
    const near = preferred === undefined ? undefined : target.group.targets.get(preferred)
    const estimator = near?.flows[index]?.estimator
    if (estimator?.isDue(now) && this.#answers(near!)) void this.#ask(near!, template, estimator)
  }

  /** Only a node answers queries, and a query is not worth a new connection. */
  #answers({ locality: { peer } }: Target): boolean {
    return peer === this.#components.self || this.#components.links.helloOf(peer) !== undefined
  }

  async #ask({ locality }: Target, template: Template, estimator: WaitEstimator): Promise<void> {
    const { clock, call } = this.#components
    let query: ReservationCall | undefined
    let report: HandlerReport | undefined
    estimator.asked(clock.monotonic(), locality.rtt ?? 0)
    try {
      // The query follows the item, so that the report includes it.
      await undefined
      query = call(locality.peer, queryTemplate(template))
      report = parseHandlerReport((await query.reader!.next()).value?.data)
      await query.reader!.next()
    } catch {
      // The items themselves report what is wrong with the worker.
    }
    query?.cancel(ANSWERED)
    estimator.answered(clock.monotonic(), report)
  }
}
