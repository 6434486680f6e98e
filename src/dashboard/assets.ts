/** Loads the files of the page. */

import { readFile } from 'node:fs/promises'
import { MeshError } from '../../protocols/errors.ts'

export interface Asset {
  readonly type: string
  readonly body: Uint8Array
}

const TYPES = {
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'app.css': 'text/css; charset=utf-8',
  'icon.svg': 'image/svg+xml',
  'licenses.txt': 'text/plain; charset=utf-8'
}

/** Returns the assets by file name. The package has them prebuilt. Run from source, this bundles them in memory. */
export async function loadAssets(): Promise<Map<string, Asset>> {
  const files = import.meta.url.endsWith('.ts') ? await bundleSource() : undefined
  const assets = new Map<string, Asset>()
  for (const [name, type] of Object.entries(TYPES)) {
    assets.set(name, { type, body: files?.get(name) ?? (await readFile(new URL(`web/${name}`, import.meta.url))) })
  }
  return assets
}

async function bundleSource(): Promise<Map<string, Uint8Array>> {
  try {
    const { bundleDashboard } = await import(new URL('../../scripts/bundle-dashboard.js', import.meta.url).href)
    return (await bundleDashboard()).files
  } catch (cause) {
    const message = `The dashboard cannot be bundled from source: ${(cause as Error).message}. Run npm ci in the clone.`
    throw new MeshError('ERR_UNSUPPORTED', message, { cause })
  }
}
