import { MeshError } from '../../protocols/errors.ts'
import type { AgentManager } from '../agent/host/agent-manager.ts'
import type { Limits } from '../base/limits.ts'
import type { Caller } from '../delivery/requests/caller.ts'
import { attempted } from '../delivery/requests/outgoing-request.ts'
import { sourceOf } from '../messaging/source.ts'
import { type Protect, Templates } from '../messaging/templates.ts'
import type { Router } from '../routing/core/router.ts'
import type { PipelinePort } from './port.ts'

export interface PipelineCallsComponents {
  self: string
  lineage: string
  limits: Limits
  router: Pick<Router, 'has'>
  agents: Pick<AgentManager, 'register'>
  caller: Pick<Caller, 'request'>
  protect: Protect
}

/** Items that other hosts may feed to one pipeline at once: far above any pipeline's own bound. */
const FEEDERS = 65_536
/** Pipelines whose templates are kept. A guess. */
const KEPT = 1_024

/** Pipelines call stages as any agent calls another, under an identity of their own. */
export function pipelineCalls({
  self,
  lineage,
  limits,
  router,
  agents,
  caller,
  protect
}: PipelineCallsComponents): PipelinePort {
  const templates = new Map<string, Templates>()
  const templatesOf = (pipeline: string): Templates => {
    let own = templates.get(pipeline)
    if (own === undefined) {
      // Whoever makes a pipeline for each of his jobs never calls most of them again.
      if (templates.size >= KEPT) templates.clear()
      const source = sourceOf(self, `pipeline/${pipeline}`)
      own = new Templates(source, lineage, 'pipeline', limits, { pipeline }, undefined, protect)
      templates.set(pipeline, own)
    }
    return own
  }
  return {
    request: (agent, data, { type, routing, trace, attempt = 1, timeout = limits.requestTimeout, signal }) => {
      const { pipeline = '', correlation } = routing
      return caller.request(templatesOf(pipeline).for(agent, { type }), data, {
        overrides: attempted({ id: undefined, parent: trace, extra: { correlation } }, attempt),
        constraints: undefined,
        timeout,
        signal,
        idempotent: false
      })
    },
    host: async (name, handlers, wait = {}) => {
      if (router.has(name)) {
        throw new MeshError('ERR_ALREADY_REGISTERED', `${name} is hosted in the mesh already`, {
          details: { agent: name }
        })
      }
      const agent = await agents.register(name, {}, wait)
      // The pipeline's own bounds decide what waits and what is refused.
      for (const [type, handler] of Object.entries(handlers)) agent.handle(type, handler, { concurrency: FEEDERS })
      return agent
    }
  }
}
