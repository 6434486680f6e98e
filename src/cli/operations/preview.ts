import type { Preview } from '../../dashboard/api.ts'
import { toJsonValue } from '../../gateways/json-values.ts'
import { formatJson } from '../output.ts'

/** Formats a payload as JSON text for the dashboard, without its undefined properties. */
export function previewOf(data: unknown, indent: number, maxChars: number): Preview {
  const json = formatJson(toJsonValue(data), indent)
  return { text: json.slice(0, maxChars), cut: Math.max(0, json.length - maxChars) }
}
