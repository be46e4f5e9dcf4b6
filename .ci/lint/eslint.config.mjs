import js from '@eslint/js';
import globals from 'globals';

export default [
    js.configs.recommended,
    // Scripts without an extension.
    { files: ['**/!(*.*)'] },
    { ignores: ['src/**'], languageOptions: { globals: globals.node } },
    { files: ['src/**'], languageOptions: { globals: globals.browser } },
];
