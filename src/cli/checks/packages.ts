import { OPTIONAL_FEATURES, type OptionalFeature, packagesFor } from '../../system/optional-features.ts'
import { type Check, failure } from './types.ts'

/** Finds the configured features that the core package cannot load. */
export const optionalPackages: Check = ({ mcp, a2a, transports, observability }) => {
  const used: Record<OptionalFeature, unknown> = {
    MCP: mcp?.servers ?? mcp?.expose?.length,
    A2A: Object.keys(a2a?.agents ?? {}).length || a2a?.expose.length,
    QUIC: transports.quic,
    OpenTelemetry: observability.tracing
  }
  const missing = (Object.keys(used) as OptionalFeature[]).filter(
    (feature) => used[feature] && !OPTIONAL_FEATURES[feature].every(isInstalled)
  )
  if (missing.length === 0) return []
  const found = `the packages of ${missing.join(', ')} are not installed`
  const remedy = `npm install ${missing.flatMap(packagesFor).join(' ')}`
  return [failure('packages', found, remedy)]
}

function isInstalled(name: string): boolean {
  try {
    import.meta.resolve(name)
    return true
  } catch {
    return false
  }
}
