import { toJson } from '../../../protocols/envelope/json/json.ts'
import type { Preview } from '../../dashboard/api.ts'
import { formatJson } from '../output.ts'

/** Formats a payload as JSON text for the dashboard. */
export function previewOf(data: unknown, indent: number, maxChars: number): Preview {
  const json = formatJson(toJson(data, '$.data').value, indent)
  return { text: json.slice(0, maxChars), cut: Math.max(0, json.length - maxChars) }
}
