export declare const data: { text: string }
