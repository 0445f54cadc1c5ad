// Runs the blob service of Azurite (MIT licence), Microsoft's emulator of Azure Storage.
require("azurite/dist/src/blob/main.js");
