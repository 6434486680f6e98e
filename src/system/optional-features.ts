/** Loads the features whose packages `phoenix-mesh-core` does not install. */

import { createRequire } from 'node:module'
import { MeshError } from '../../protocols/errors.ts'

/** The packages of each feature. `npm run pack:core` makes them optional peer dependencies. */
export const OPTIONAL_FEATURES = {
  MCP: ['@modelcontextprotocol/client', '@modelcontextprotocol/server'],
  A2A: ['@a2a-js/sdk', 'express'],
  QUIC: ['@chainsafe/libp2p-quic'],
  OpenTelemetry: [
    '@opentelemetry/api',
    '@opentelemetry/core',
    '@opentelemetry/exporter-trace-otlp-http',
    '@opentelemetry/exporter-trace-otlp-proto',
    '@opentelemetry/resources',
    '@opentelemetry/sdk-trace'
  ]
} as const

export type OptionalFeature = keyof typeof OPTIONAL_FEATURES

/** The arguments of the `npm install` that adds the feature. */
export function packagesFor(feature: OptionalFeature): string[] {
  const { dependencies, peerDependencies } = createRequire(import.meta.url)('phoenix-mesh/package.json')
  const ranges: Record<string, string> = { ...dependencies, ...peerDependencies }
  return OPTIONAL_FEATURES[feature].map((name) => `${name}@${ranges[name]}`)
}

/** Awaits the import of a feature's module. Rejects with `ERR_UNSUPPORTED` if one of its packages is not installed. */
export async function loadFeature<Module>(feature: OptionalFeature, loading: Promise<Module>): Promise<Module> {
  try {
    return await loading
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw cause
    const packages = packagesFor(feature)
    const message = `${feature} needs packages that are not installed. Keep phoenix-mesh out of any bundle, add them and restart: npm install ${packages.join(' ')}`
    throw new MeshError('ERR_UNSUPPORTED', message, { cause, details: { packages } })
  }
}
