import { AgentRegistry, type RegistryComponents } from '../../../src/agent/host/registry.ts'

/** A registry that admits everything, on a node that is never overloaded. */
export function openRegistry(limit: number): AgentRegistry {
  const components = {
    self: 'self',
    limit,
    shedder: { level: 0 },
    gate: { defers: () => false, refusal: () => undefined },
    protection: { refusal: () => undefined },
    offers: { intercept: () => false }
  }
  return new AgentRegistry(components as unknown as RegistryComponents)
}
