/** Agent names, request types and limits of pipelines. */

/** Name prefix of the agent through which remote hosts feed a pipeline. */
const PIPELINE_AGENT_PREFIX = 'phoenix.pipeline.'

/** Request types that this agent answers. */
export const PIPELINE_TYPE = {
  /** Processes one item and returns its result or failure. */
  process: 'phoenix.pipeline.process',
  /** Returns the stage counters. */
  stats: 'phoenix.pipeline.stats'
} as const

/** Maximum length of a pipeline id or stage name, so that it fits an agent name or message type. */
export const MAX_NAME_CHARS = 128
export const MAX_STAGES = 64
/** Longer error messages are truncated in replies. */
export const MAX_ERROR_CHARS = 4_096

export function pipelineAgent(id: string): string {
  return PIPELINE_AGENT_PREFIX + id
}

/** Returns the pipeline id in an agent name, or undefined for other agents. */
export function pipelineOf(agent: string): string | undefined {
  return agent.startsWith(PIPELINE_AGENT_PREFIX) ? agent.slice(PIPELINE_AGENT_PREFIX.length) : undefined
}
