import type { GateRules } from '../base/core/gate-rules.ts'
import type { Gatekeeper } from '../base/ports.ts'
import { resolveConfig } from './config/config.ts'
import type { ConnectionOptions } from './config/connections.ts'

/** `node.gate`: reads and changes the connection filter at run time. */
export interface Gate {
  /** The current lists of peer IDs, IP addresses and subnets. */
  readonly rules: GateRules
  /**
   * Replaces the lists from `security.connections` and closes connections that are no longer allowed. Omitted lists
   * revert to their defaults. Throws `ERR_CONFIG` or `ERR_STOPPED`.
   *
   * @example
   * node.gate.use({ ...node.gate.rules, deny: [...node.gate.rules.deny, '203.0.113.0/24'] })
   */
  use(rules: Pick<ConnectionOptions, keyof GateRules>): void
}

export function gate(gatekeeper: Gatekeeper, running: () => void): Gate {
  return {
    get rules() {
      return gatekeeper.rules
    },
    use({ allow, deny, unlimited }) {
      running()
      const { connections } = resolveConfig({ security: { connections: { allow, deny, unlimited } } }).security
      gatekeeper.use({ allow: connections.allow, deny: connections.deny, unlimited: connections.unlimited })
    }
  }
}
