/** Summaries stand for the operations of an agent that is too large to describe in one answer. */

import { createHash } from 'node:crypto'
import { MAX_CONTRACT_BYTES } from '../../protocols/discovery/constants.ts'
import type { AgentDescription, OperationDescription } from '../../protocols/discovery/messages.ts'

const DIGEST_LENGTH = 22

const originals = new WeakMap<OperationDescription, { operation: OperationDescription; bytes: number }>()

/** `operation` must have been through the codec, which fixes the order of its fields. */
export function summarize(operation: OperationDescription, metadata: Record<string, unknown>): OperationDescription {
  const json = JSON.stringify(operation)
  const summary = { type: operation.type, kind: operation.kind, metadata, digest: digestOf(json) }
  originals.set(summary, { operation, bytes: Buffer.byteLength(json) })
  return summary
}

export function digestOf(json: string): string {
  return createHash('sha256').update(json).digest('base64url').slice(0, DIGEST_LENGTH)
}

/** The operation behind a summary of this node. */
export function originalOf(summary: OperationDescription): OperationDescription | undefined {
  return originals.get(summary)?.operation
}

/** The answer to a query for digests: as many of their operations as fit in one contract, and at least one. */
export function detailsIn(agents: readonly AgentDescription[], digests: readonly string[]): AgentDescription[] {
  const wanted = new Set<string | undefined>(digests)
  let room = MAX_CONTRACT_BYTES
  return agents.map((agent) => ({
    ...agent,
    operations: agent.operations.flatMap((summary) => {
      const original = wanted.has(summary.digest) ? originals.get(summary) : undefined
      if (original === undefined || (original.bytes > room && room < MAX_CONTRACT_BYTES)) return []
      room -= original.bytes
      return [original.operation]
    })
  }))
}
