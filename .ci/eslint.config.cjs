// For scripts of pages. .ci/run sets NODE_PATH to the packages that .ci/tools has installed.
module.exports = [
  require("@eslint/js").configs.recommended,
  { languageOptions: { sourceType: "script", globals: require("globals").browser } },
];
