/** Implements the pipelines' port with the node's request and agent services. */

import type { AgentManager } from '../agent/host/agent-manager.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { abortable } from '../base/deadline.ts'
import type { Limits } from '../base/limits.ts'
import type { Clock } from '../base/ports.ts'
import { acquitSurvivors, wasAlreadyGone } from '../delivery/core/worker-loss.ts'
import type { Caller } from '../delivery/requests/caller.ts'
import { attempted } from '../delivery/requests/outgoing-request.ts'
import type { HeldItems } from '../delivery/sender/pools/held-items.ts'
import { type Protect, Templates } from '../messaging/options/templates.ts'
import { sourceOf } from '../messaging/source.ts'
import { NO_TENANT } from '../routing/core/outlier-detector.ts'
import type { Router } from '../routing/core/router.ts'
import type { PipelinePort } from './port.ts'

export interface PipelineCallsComponents {
  self: string
  lineage: string
  limits: Limits
  router: Pick<Router, 'group' | 'itemSucceeded' | 'itemFailed' | 'outliersOf'>
  stalls: { readonly held: HeldItems }
  clock: Clock
  agents: Pick<AgentManager, 'register'>
  caller: Pick<Caller, 'request'>
  protect: Protect
}

/** Maximum concurrent remote submissions to one pipeline. The pipeline's own limits normally apply first. */
const MAX_REMOTE_ITEMS = 65_536
/** Maximum pipelines with cached message templates. */
const MAX_CACHED = 1_024

/** A pipeline calls its stages with ordinary requests, under its own identity. */
export function pipelineCalls(components: PipelineCallsComponents): PipelinePort {
  const { self, lineage, limits, router, stalls, clock, agents, caller, protect } = components
  // Programs that create a pipeline per batch would grow an unbounded cache.
  const templates = new BoundedMap<string, Templates>(MAX_CACHED)
  const templatesOf = (pipeline: string): Templates => {
    if (!templates.has(pipeline)) {
      const source = sourceOf(self, `pipeline/${pipeline}`)
      templates.set(pipeline, new Templates(source, lineage, 'pipeline', limits, { pipeline }, undefined, protect))
    }
    return templates.get(pipeline)!
  }
  let tickets = 0
  return {
    request: (agent, data, { type, routing, trace, attempt = 1, timeout, signal, limitsJoin, stage }) => {
      const { pipeline = '', correlation } = routing
      return caller.request(templatesOf(pipeline).for(agent, { type }), data, {
        overrides: attempted({ id: undefined, parent: trace, extra: { correlation } }, attempt),
        constraints: undefined,
        timeout,
        signal,
        idempotent: false,
        limitsJoin,
        stage
      })
    },
    hold: (pipeline, { agent, name: type }, probe, signal) => {
      const template = templatesOf(pipeline).for(agent, { type })
      if (!stalls.held.applies(template, NO_TENANT)) return undefined
      const released = Promise.withResolvers<void>()
      stalls.held.add(template, NO_TENANT, {
        ticket: ++tickets,
        get gone(): boolean {
          return signal.aborted
        },
        ...probe,
        patience: 0,
        release: () => released.resolve()
      })
      return abortable(released.promise, signal)
    },
    judge: (pipeline, { agent, name: type }, member, began, failedItem) => {
      const template = templatesOf(pipeline).for(agent, { type })
      if (failedItem === undefined) router.itemSucceeded(member, template, began)
      else router.itemFailed(member, template, failedItem, began, clock.monotonic())
    },
    poolOf: (pipeline, { agent, name: type }) => router.outliersOf(templatesOf(pipeline).for(agent, { type })),
    acquit: (agent, charges) => acquitSurvivors(charges, router.group(agent), clock.monotonic(), limits.failureTimeout),
    wasGone: (member, ms) => wasAlreadyGone(member, ms, limits.failureTimeout),
    host: async (name, handlers, wait = {}) => {
      const agent = await agents.register(name, {}, wait)
      // Leave queueing and rejection to the pipeline's own limits.
      for (const [type, handler] of Object.entries(handlers))
        agent.handle(type, handler, { concurrency: MAX_REMOTE_ITEMS })
      return agent
    }
  }
}
