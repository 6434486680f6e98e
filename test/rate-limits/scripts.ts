/** Host script for the rate-limit tests that run in child processes. */
import type { Node, RateLimitOptions } from '../../src/index.ts'

/** Creates distributed limits and waits until they are ready. */
export async function share(node: Node, limits: Record<string, RateLimitOptions>): Promise<void> {
  const create = ([id, options]: [string, RateLimitOptions]) =>
    node.rateLimits.create(id, { ...options, distributed: true }).ready
  await Promise.all(Object.entries(limits).map(create))
}
