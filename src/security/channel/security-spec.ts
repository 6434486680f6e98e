import type { ChannelSecuritySpec } from '../../links/types.ts'

/** Describes the protection between two agents. The id identifies the secure links that they share. */
export function securitySpec(protection: number, from: string, to: string): ChannelSecuritySpec {
  return { protection, from, to, id: `${protection}\0${from}\0${to}` }
}
