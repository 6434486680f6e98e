/** Bundles the page from its source. The build replaces this module with one that holds the result. */

import { MeshError } from '../../protocols/errors.ts'

/** Returns the contents of the page's files by name. */
export async function pageFiles(): Promise<Map<string, Uint8Array>> {
  try {
    const { bundleDashboard } = await import(new URL('../../scripts/bundle-dashboard.js', import.meta.url).href)
    return (await bundleDashboard()).files
  } catch (cause) {
    const message = `The dashboard cannot be bundled from source: ${(cause as Error).message}. Run npm ci in the clone.`
    throw new MeshError('ERR_UNSUPPORTED', message, { cause })
  }
}
