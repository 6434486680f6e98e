/** Loads the files of the page. */

import { pageFiles } from './page.ts'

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

/** Returns the assets by file name. */
export async function loadAssets(): Promise<Map<string, Asset>> {
  const files = await pageFiles()
  return new Map(Object.entries(TYPES).map(([name, type]) => [name, { type, body: files.get(name)! }]))
}
