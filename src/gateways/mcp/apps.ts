/** The capability and the tool metadata of the MCP Apps extension, in which a tool's result is shown in a page. */

import { propertyOf } from '../../../protocols/errors.ts'
import { digestOf } from '../../contracts/summaries.ts'
import { isJsonObject } from '../json-values.ts'
import type { JsonObject } from './relay/frames.ts'

export const APPS_EXTENSION = 'io.modelcontextprotocol/ui'
export const APPS = { [APPS_EXTENSION]: { mimeTypes: ['text/html;profile=mcp-app'] } }
/** The keys of `_meta` that named a page before `ui.resourceUri`. */
const OLDER_KEYS = ['ui/resourceUri', 'openai/outputTemplate']

export function declaresApps(capabilities: unknown): boolean {
  return propertyOf(propertyOf(capabilities, 'extensions'), APPS_EXTENSION) !== undefined
}

/** An entry of `APP_METADATA`. */
export function nameDigest(name: string): string {
  return digestOf(name.slice(0, 64)).slice(0, 8)
}

export function isVisibleTo(user: 'model' | 'app', { _meta }: JsonObject): boolean {
  const visibility = propertyOf(propertyOf(_meta, 'ui'), 'visibility')
  return !Array.isArray(visibility) || visibility.includes(user)
}

/** The URIs of the pages that a tool or its result names. */
export function pagesOf(subject: unknown): string[] {
  const pages: string[] = []
  if (isJsonObject(subject)) mapPages(subject, (uri) => String(pages.push(uri)))
  return pages
}

export function mapPages<T extends JsonObject>(subject: T, map: (uri: string) => string): T {
  if (!isJsonObject(subject._meta)) return subject
  const _meta = { ...subject._meta }
  const { ui } = _meta
  if (isJsonObject(ui) && typeof ui.resourceUri === 'string') _meta.ui = { ...ui, resourceUri: map(ui.resourceUri) }
  for (const key of OLDER_KEYS) if (typeof _meta[key] === 'string') _meta[key] = map(_meta[key])
  return { ...subject, _meta }
}
