import { measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

const calls = (contender: string): Job =>
  job({ contender, pattern: 'requests', warmUp: 2_000, messages: 3_000, inFlight: 16 })

/** Compares a tool call through the MCP bridge and one mesh hop with the SDK's own HTTP server. */
export const mcpToolCalls: Case = {
  name: 'mcp-tool-calls',
  unit: 'calls/s',
  measure: measurePair,
  value: rate,
  ours: calls('mcp'),
  against: [{ job: calls('mcp-sdk'), atLeast: 0.8 }]
}
