import type { ChannelSecuritySpec } from '../../links/types.ts'

export function securitySpec(protection: number, from: string, to: string): ChannelSecuritySpec {
  return { protection, from, to, id: `${protection}\0${from}\0${to}` }
}
